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

/* Serves a complete request. */
void routes_serve(struct console_exchange *exchange, const char *method);

#endif
