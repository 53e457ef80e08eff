/* Checks each request, and passes it to its handler. Each level requires the checks above it:
 *
 *   the Host is the console's --------> static pages, which contain no data
 *     the Origin is the console's ----> /console/login, and /console/session, which requires a code
 *       a valid token or cookie ------> everything else, as that user
 *
 * Other web sites, other users' programs and other ports of this machine can get only the static pages. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_ROUTES_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_ROUTES_H

#include "client/integrations/console/exchange.h"

/* Returns whether the headers of a new request identify a user. At a shared console, it assigns the request's charge
 * to that user. routes_serve authenticates the request again, because the login can end while the body arrives. */
bool routes_identify(struct console_exchange *exchange);
/* Serves a complete request. */
void routes_serve(struct console_exchange *exchange, const char *method);

#endif
