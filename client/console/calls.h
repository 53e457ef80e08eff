/* Calls to the cluster from HTTP and JSON (proto/api/json_call.h), for every method in the API's descriptors. liblapse
 * makes them, so they survive the loss of a node. */
#ifndef LAPSE_CLIENT_CONSOLE_CALLS_H
#define LAPSE_CLIENT_CONSOLE_CALLS_H

#include "client/console/exchange.h"
#include "client/rpc.h"

struct calls;

struct calls *calls_new(void);
/* Call when all persons have ended. Accepts NULL. */
void calls_free(struct calls *calls);
/* A callback for lapse_client_set_call_observer, for each client that makes calls. */
void calls_on_end(void *arg, const struct lapse_call_info *end);
/* Serves a complete request of a known person. */
void calls_serve(struct exchange *exchange);

#endif
