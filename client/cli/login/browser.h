/* The issuer tells us something by way of the browser: it sends the browser back to an address on this machine.
 *
 *   browser_ask --> http://127.0.0.1:7404/login --> the issuer --> ... --> http://127.0.0.1:7404/?code=...&state=...
 *
 * The port is the one that is registered with the issuers, since some compare the whole address. When another program
 * has it, any port is used: issuers must allow every port of the loopback address (RFC 8252, section 7.3), and most do.
 *
 * Everybody on this machine can read a process's arguments. If the issuer's address was among those, another user could
 * open it first, log in as themselves, and so log this person in as somebody else. So the browser is started with an
 * address of ours, and only the person's own browser is sent on from there. */
#ifndef LAPSE_CLIENT_CLI_LOGIN_BROWSER_H
#define LAPSE_CLIENT_CLI_LOGIN_BROWSER_H

#include <stdint.h>

#include "base/result.h"

struct browser;

/* Takes a port of this machine. `port`: this one, or UNAVAILABLE when another program has it; 0: the registered one, or
 * any that is free. `redirect_uri`: where the issuer has to send the browser; valid as long as `browser` is. */
lapse_result browser_listen(uint16_t port, struct browser **browser, const char **redirect_uri,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Opens `url` in the person's browser: $BROWSER, or the desktop's. Nobody can tell whether one opened. Others can read
 * `url` among this machine's processes, so it must be worth nothing to them. */
void browser_open(const char *url);
/* Sends the person's browser to the issuer at `url`, which is printed, too, and waits until one comes back with
 * `state`. `code` is the caller's to free. PERMISSION_DENIED with the issuer's words; DEADLINE_EXCEEDED. Once for each
 * browser. */
lapse_result browser_ask(struct browser *browser, const char *state, const char *url, uint32_t timeout_ms, char **code,
                         struct lapse_error *error) LAPSE_MUST_USE;
void browser_close(struct browser *browser); /* accepts NULL */

#endif
