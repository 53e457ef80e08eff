/* How a certificate names the principal that has logged in. There is one URI for each name:
 *
 *   user:dev1                          spiffe://DOMAIN/user/dev1
 *   user:dev1@partner.example          lapse:user:dev1%40partner.example    a SPIFFE ID's path can't hold it
 *   spiffe://DOMAIN/ci/build           as it is */
#ifndef LAPSE_NET_TLS_LOGIN_URI_H
#define LAPSE_NET_TLS_LOGIN_URI_H

#include "base/bytes.h"
#include "base/limits.h"

/* `principal` is in canonical form (proto/grant/principal.h). INVALID_ARGUMENT: neither a person nor a workload of the
 * domain, or its URI is longer than LIMIT_PRINCIPAL. Nothing below lapse/ is a workload. */
lapse_result login_uri_make(struct slice principal, const char *domain, char uri[LIMIT_PRINCIPAL + 1],
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Whether login_uri_make would write exactly this URI for some principal: no other spelling is accepted. */
bool login_uri_is_made(struct slice uri, const char *domain);
/* The same for lapse:user:NAME only, which is the same in all domains. */
bool login_uri_is_person(struct slice uri);

#endif
