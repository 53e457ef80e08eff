/* Receives the issuer's authorization response, which arrives as a browser redirect to a loopback address.
 *
 *   browser_authorize --> http://127.0.0.1:7404/login --> the issuer --> ...
 *                     --> http://127.0.0.1:7404/?code=...&state=...
 *
 * Port 7404 is registered with the issuers, because some issuers compare the whole address. If it is in use, any free
 * port is used. Issuers must allow every loopback port (RFC 8252, section 7.3), and most do.
 *
 * All local users can read a process's arguments. If these contained the issuer's URL, another user could open it first
 * and log this person in under the wrong identity. The browser is therefore started with a loopback URL, and only a
 * browser of the same user is redirected from there. */
#ifndef LAPSE_CLIENT_CLI_LOGIN_BROWSER_H
#define LAPSE_CLIENT_CLI_LOGIN_BROWSER_H

#include <stdint.h>

#include "base/result.h"

struct browser;

/* Listens on a loopback port. If `port` is 0, uses the registered port or any free port. Otherwise returns UNAVAILABLE
 * if `port` is in use. Sets `*redirect_uri` to the address to which the issuer must redirect; it stays valid as long as
 * `browser`. */
lapse_result browser_listen(uint16_t port, struct browser **browser, const char **redirect_uri,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Opens `url` in $BROWSER or in the desktop's default browser. Failures cannot be detected. Other local users can see
 * `url` in the process list, so it must not contain anything that they could use. */
void browser_open(const char *url);
/* Prints the issuer's `url`, sends the browser there, and waits for a redirect with `state`. The caller frees `code`.
 * Returns PERMISSION_DENIED with the issuer's message, or DEADLINE_EXCEEDED. Call it only once for each browser. */
lapse_result browser_authorize(struct browser *browser, const char *state, const char *url, uint32_t timeout_ms,
                               char **code, struct lapse_error *error) LAPSE_MUST_USE;
void browser_close(struct browser *browser); /* Accepts NULL. */

#endif
