/* Forwards HTTP requests with JSON (proto/api/json_call.h) to the cluster, for every method in the API's descriptors.
 * The calls go through liblapse, so they fail over when a node is lost. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CALLS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CALLS_H

#include "client/integrations/console/exchange.h"
#include "client/rpc.h"

/* The callback for lapse_client_set_call_observer. Set it on every client that makes calls. */
void calls_on_end(void *arg, const struct lapse_call_info *end);
/* Serves a complete request of an authenticated user. */
void calls_serve(struct console_exchange *exchange);

#endif
