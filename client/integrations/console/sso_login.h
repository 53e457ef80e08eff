/* Browser logins for a shared console. Each session is a separate login, with a key that stays on this machine, and has
 * only its own user's permissions.
 *
 *   POST /console/login --> the issuer's URL --> browser --> issuer --> /?code=...&state=... (a page, without a cookie)
 *   POST /console/session {code, state} --> the cluster's login port --> logged in
 *
 * Browsers send the cookie only from the console's own pages (SameSite=Strict). A request from another site fetches a
 * page without the cookie, and that page's requests then include it. An issuer's response is valid only in the browser
 * that started the login, in any of its tabs. The browser gets a new cookie after the login.
 *
 * Call these functions on the HTTP server's thread with the console's mutex `gate` held, unless stated otherwise. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_SSO_LOGIN_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_SSO_LOGIN_H

#include "client/integrations/console/exchange.h"

struct sso;

/* Creates the login state, and removes the session files of an earlier console. */
struct sso *sso_new(struct console *console);
/* Terminates all sessions. Call it without holding `gate`. Accepts NULL. */
void sso_free(struct sso *sso);
/* Renews certificates and terminates expired sessions. Call it periodically, without holding `gate`. */
void sso_maintain(struct sso *sso);

/* Returns the user that the request's cookie identifies (borrowed), or NULL if the browser is not logged in. */
struct user_client *sso_find(struct sso *sso, const struct console_exchange *exchange);
/* Returns the name of the request's user (borrowed), or NULL if the browser is not logged in. */
const char *sso_subject(struct sso *sso, const struct console_exchange *exchange);
/* Records that the request's login may obtain a database password. The browser must be logged in. */
void sso_record_password_request(struct sso *sso, const struct console_exchange *exchange);
/* Sets a cookie in the response to a rejected request that had none, so that tabs that log in concurrently share it. */
void sso_set_initial_cookie(struct console_exchange *exchange);
void sso_serve_login(struct sso *sso, struct console_exchange *exchange);
/* Completes a login with the issuer's response. `code` and `state` are NULL if the request lacks them. */
void sso_serve_session(struct sso *sso, struct console_exchange *exchange, const char *code, const char *state);
/* Invalidates the browser's cookie immediately, and then terminates the user's console logins (logout.h). */
void sso_serve_logout(struct sso *sso, struct console_exchange *exchange);

#endif
