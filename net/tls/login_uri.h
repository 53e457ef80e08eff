/* Maps the principal of a login to the URI in its certificate. Each principal has exactly one URI:
 *
 *   user:dev1                    spiffe://DOMAIN/user/dev1
 *   user:dev1@partner.example    lapse:user:dev1%40partner.example    (the name is invalid in a SPIFFE path)
 *   spiffe://DOMAIN/ci/build     unchanged
 */
#ifndef LAPSE_NET_TLS_LOGIN_URI_H
#define LAPSE_NET_TLS_LOGIN_URI_H

#include "base/bytes.h"
#include "base/limits.h"

/* Writes the URI of `principal`, which is in canonical form (proto/grant/principal.h). Returns INVALID_ARGUMENT if it
 * is neither a person nor a workload of the domain, or if the URI is longer than LIMIT_PRINCIPAL. Paths under lapse/
 * and user/ are not workloads. */
lapse_result login_uri_make(struct slice principal, const char *domain, char uri[LIMIT_PRINCIPAL + 1],
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if login_uri_make produces exactly this URI for some principal. No other spelling is accepted. */
bool login_uri_is_canonical(struct slice uri, const char *domain);
/* Like login_uri_is_canonical, but only for the form lapse:user:NAME, which does not depend on the domain. */
bool login_uri_is_person(struct slice uri);

#endif
