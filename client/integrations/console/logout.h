/* Terminates the login of a shared console's session at the cluster, which also invalidates the passwords that the
 * login obtained and terminates their database sessions. If the user has requested the logout, the same applies to all
 * of the user's logins at shared consoles.
 *
 *   NONE --logout_start--> RUNNING --logged out, or no login--> DONE
 *                            ^  |
 *               logout_start |  | no response, a rejected certificate, or a locked user
 *                            DUE <'
 */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_LOGOUT_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_LOGOUT_H

#include "client/integrations/console/exchange.h"

enum logout_state { LOGOUT_NONE, LOGOUT_RUNNING, LOGOUT_DUE, LOGOUT_DONE };

struct console_session;

/* Starts an attempt. `exchange` is the user's request to log out, or NULL for a retry or a replaced session. It is
 * suspended until the attempt has finished. Its response is {} if the termination of all sessions is confirmed, and
 * otherwise has the member "warning". Call it with `gate` held. */
void logout_start(struct console_session *session, struct console_exchange *exchange);
/* Returns whether an attempt has failed and should be retried now. Call it with `gate` held. */
bool logout_is_due(const struct console_session *session);

#endif
