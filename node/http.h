/* The HTTP/1.1 port for monitoring. It serves GET and HEAD of these paths:
 *
 *   /metrics   Prometheus text format 0.0.4
 *   /healthz   200 while the event loops make progress (base/liveness.h), otherwise 503 with the stalled loop
 *   /readyz    200 while the node serves linearizable calls, otherwise 503 with the reason
 *
 * It uses libmicrohttpd on its own thread. There is no encryption or authentication, because nothing secret is served
 * and the default address is loopback. The number of connections, their memory and their idle time are bounded
 * (LIMIT_HTTP_*). */
#ifndef LAPSE_NODE_HTTP_H
#define LAPSE_NODE_HTTP_H

#include <stdint.h>

#include "base/result.h"
#include "node/shared/readiness.h"

struct http_server;

/* Listens on `host` (a name or an address) and `port`. Port 0 selects a free one, which http_port returns. Returns
 * UNAVAILABLE, with the address and the cause, if the port cannot be bound. Beyond `connections_max`, which is at
 * least 1, a new connection evicts an idle one. Borrows `readiness` until http_stop. */
lapse_result http_start(const char *host, uint16_t port, uint32_t connections_max, const struct readiness *readiness,
                        struct http_server **server, struct lapse_error *error) LAPSE_MUST_USE;
uint16_t http_port(const struct http_server *server);
/* Closes all connections, joins the thread and frees the server. Accepts NULL. */
void http_stop(struct http_server *server);

#endif
