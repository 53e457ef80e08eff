/* POST /console/connect: lets the subject of a grant reach a database from a machine without Lapse.
 *
 *   request   {grant_id, resource, action, create_password}
 *   response  the members of connection_strings.h, "ca_certificate", and if requested "password" and "expires_ms"
 *
 * `resource` is required only if the grant is for a subtree, and `action` defaults to the grant's first action. The
 * password is the grant's bearer token, which the console generates, returns in this one response, and erases. The
 * cluster receives its hash through the user's own login, and invalidates the token when that login ends. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CONNECT_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CONNECT_H

#include "client/integrations/console/exchange.h"

/* Serves the request of a logged-in user. Call it on the HTTP server's thread with the console's mutex `gate` held. */
void connect_serve(struct console_exchange *exchange);

#endif
