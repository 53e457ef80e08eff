/* Serves a program's metrics to Prometheus over HTTP/1.1, on a separate thread.
 *
 *   GET /metrics
 *   GET /healthz   503 if an event loop is stalled (base/liveness.h)
 *   GET /readyz    503 unless the program is ready
 */
#ifndef LAPSE_CLIENT_POINT_METRICS_PORT_H
#define LAPSE_CLIENT_POINT_METRICS_PORT_H

#include "client/point/config.h"
#include "net/http1/http1_server.h"

#define METRICS_READINESS_SIZE 512

struct metrics_port {
    const struct point_config *config; /* Address and allowed networks. Borrowed until the port is stopped. */
    /* Both run on the port's thread. `line` receives the readiness, with the reason if the program is not ready. */
    lapse_result (*render)(void *arg, struct buf *out);
    bool (*is_ready)(void *arg, char line[METRICS_READINESS_SIZE]);
    void *arg;
    /* A predecessor's socket, which the port takes over. It opens its own unless this is positive. */
    int inherited_listener;
    struct http1_server http; /* Its daemon is NULL if the port is disabled. */
    uint16_t port;            /* 0 for a Unix socket. */
};

/* Returns true if the client at `address` may read the metrics: it is on this machine or in one of `readers`. */
bool metrics_allowlist_permits(const struct network_list *readers, const struct sockaddr *address, socklen_t len);
/* Starts listening. Set the first five members beforehand. Does nothing if no address is configured. Fails with
 * UNAVAILABLE. */
lapse_result metrics_port_start(struct metrics_port *port, struct lapse_error *error) LAPSE_MUST_USE;
/* Stops accepting connections, and returns the listening socket for a successor, or -1 if the port is disabled. */
int metrics_port_release(struct metrics_port *port);
/* Stops listening. Accepts a port that was never started. */
void metrics_port_stop(struct metrics_port *port);

#endif
