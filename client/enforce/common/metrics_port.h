/* Where Prometheus reads a program's metrics: HTTP/1.1 with a thread of its own.
 *
 *   GET /metrics   GET /healthz   GET /readyz, which is 503 unless the program is ready */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_METRICS_PORT_H
#define LAPSE_CLIENT_ENFORCE_COMMON_METRICS_PORT_H

#include "client/enforce/common/config.h"
#include "net/http1/http1_server.h"

#define METRICS_READINESS_SIZE 256

struct metrics_port {
    const struct point_config *config; /* where it listens, and who may read; borrowed until the end */
    /* On the port's thread. `line` says whether it is ready, and why it isn't. */
    lapse_result (*render)(void *arg, struct buf *out);
    bool (*is_ready)(void *arg, char line[METRICS_READINESS_SIZE]);
    void *arg;
    struct http1_server http; /* without a daemon: nobody reads them */
    uint16_t port;            /* 0: a Unix socket */
};

/* With the first four members set. Does nothing if the configuration has no address for it. UNAVAILABLE. */
lapse_result metrics_port_start(struct metrics_port *port, struct lapse_error *error) LAPSE_MUST_USE;
/* Also when it was not started. */
void metrics_port_stop(struct metrics_port *port);

#endif
