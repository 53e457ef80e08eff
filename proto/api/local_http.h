/* Protects an unauthenticated HTTP endpoint on this machine from web pages. Has no state.
 *
 * A browser on the same machine connects to loopback on behalf of any page. A page from another site can send simple
 * requests without a preflight. With DNS rebinding, which points the site's name to 127.0.0.1, a page can send any
 * request and read the response. A page cannot freely choose the following headers, so the server checks them:
 * - Host must be a loopback name or address, or a configured name. This prevents DNS rebinding.
 * - Origin and Sec-Fetch-Site must not indicate another site. This blocks simple requests.
 * - Content-Type must be application/json (authzen_is_json), which requires a preflight.
 *
 * Unix sockets need no header checks, because web pages cannot connect to them. */
#ifndef LAPSE_PROTO_API_LOCAL_HTTP_H
#define LAPSE_PROTO_API_LOCAL_HTTP_H

#include "base/result.h"

#define LOCAL_HTTP_HOSTS_SIZE 512

/* The request's headers as received; NULL if a header is absent. */
struct local_http_caller {
    const char *host;
    const char *origin;
    const char *fetch_site;
};

/* Checks a request's headers. `hosts` is a comma-separated list of names to accept in addition to loopback, and may be
 * empty. Returns PERMISSION_DENIED with the cause and the next step. */
lapse_result local_http_check(const struct local_http_caller *caller, const char *hosts,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Validates the list `hosts`. Returns INVALID_ARGUMENT if it is malformed. */
lapse_result local_http_hosts_validate(const char *hosts, struct lapse_error *error) LAPSE_MUST_USE;

#endif
