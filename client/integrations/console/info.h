/* GET /console/info, which returns the current user, the cluster, and the expiry of the login. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_INFO_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_INFO_H

#include "client/integrations/console/exchange.h"

/* Serves the request. If the cluster does not respond, the result has only local data and the member "problem". */
void info_serve(struct console_exchange *exchange);

#endif
