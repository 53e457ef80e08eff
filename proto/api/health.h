/* Implements grpc.health.v1 for load balancers and orchestrators. The process has a single state, serving or not
 * serving, and every Watch is notified when it changes.
 *
 * Any thread may call health_set(). Each event loop that serves connections has its own `struct health`, whose methods
 * must be added to the method table of that loop's connections. */
#ifndef LAPSE_PROTO_API_HEALTH_H
#define LAPSE_PROTO_API_HEALTH_H

#include "net/grpc/grpc_server.h"

/* Sets the state of the process. The initial state is not serving. */
void health_set(bool serving);
bool health_is_serving(void);

struct health;
#define HEALTH_METHODS 2
struct health *health_new(uv_loop_t *loop);
void health_methods(struct health *health, struct grpc_method methods[HEALTH_METHODS]);
/* Frees `health`, which may be NULL. Call it after the loop's connections are closed. The loop must run once more
 * afterwards. */
void health_free(struct health *health);

#endif
