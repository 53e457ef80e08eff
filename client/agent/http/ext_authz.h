/* Serves Envoy's external authorization API, version 3: the gRPC method envoy.service.auth.v3.Authorization/Check,
 * without TLS, on a loopback port or a Unix socket. It also serves grpc.health.v1.Health/Check. Use it only on the
 * loop's thread. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_EXT_AUTHZ_H
#define LAPSE_CLIENT_AGENT_HTTP_EXT_AUTHZ_H

#include "client/agent/http/decide.h"
#include "client/agent/config/callers.h"
#include "client/agent/config/proxy.h"

struct enforcement_point;
struct ext_authz;
struct handover;

/* Starts listening on the loop of `point`, and borrows all arguments. `callers` lists the users that may connect over
 * TCP. Fails with UNAVAILABLE. */
lapse_result ext_authz_start(struct enforcement_point *point, const char *address, const struct agent_callers *callers,
                             const struct agent_proxy *proxy, struct agent_decider *decider, struct worker_pool *pool,
                             struct handover *inherited, struct ext_authz **made,
                             struct lapse_error *error) LAPSE_MUST_USE;
uint16_t ext_authz_port(const struct ext_authz *ext_authz);
/* Stops accepting connections, and closes open connections when their calls are complete. Accepts NULL. */
void ext_authz_shutdown(struct ext_authz *ext_authz);
/* Starts to accept connections. Call it once if the listener was started with a table in `inherited`, which is
 * otherwise NULL. Fails with UNAVAILABLE. Accepts NULL. */
lapse_result ext_authz_resume(struct ext_authz *ext_authz, struct lapse_error *error) LAPSE_MUST_USE;
/* Leaves new connections in the kernel, and requests that the clients reconnect, because the state of HTTP/2 cannot be
 * passed on. With `is_final`, it also refuses further calls. Repeat it until it returns true, which means that all
 * connections are closed. Accepts NULL. */
bool ext_authz_pause(struct ext_authz *ext_authz, bool is_final);
/* Returns the listening socket, or -1 for NULL. */
int ext_authz_socket(const struct ext_authz *ext_authz);
/* Returns true if all connections are closed. */
bool ext_authz_is_idle(const struct ext_authz *ext_authz);
/* Call it after the shutdown, once the pool has stopped and all connections are closed. The loop must run once more
 * afterwards. Accepts NULL. */
void ext_authz_free(struct ext_authz *ext_authz);

/* --- Messages (ext_authz_message.c) ------------------------------------------------------------------------------- */
/* The field numbers are published in envoy/service/auth/v3 and envoy/config/core/v3. */

/* Fills `request` from a CheckRequest, except for the address and the connection, and borrows from `message`. Skips
 * unknown fields. Returns false if it is malformed. */
bool ext_authz_decode(struct slice message, struct agent_request *request);
/* Appends a CheckResponse. */
lapse_result ext_authz_encode(const struct agent_response *response, struct buf *out) LAPSE_MUST_USE;

#endif
