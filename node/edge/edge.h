/* An edge is one loop that serves client connections with TLS, HTTP/2 and gRPC. It has no access to the replica. It
 * sends calls to the core by mail, and reads the event ring.
 *
 *   connection --> call --> service: decode, validate --> core_submit ... answered --> reply
 *                       \-> watch:   cursor over the ring, pulled whenever the connection is writable
 *
 * There are `edge_threads` edges, each with its own thread and its own listener on the shared port. If that setting is
 * 0, one edge runs on the core loop. */
#ifndef LAPSE_NODE_EDGE_EDGE_H
#define LAPSE_NODE_EDGE_EDGE_H

#include "net/grpc/grpc_server.h"
#include "node/core/core.h"
#include "node/edge/admission.h"

struct edge;

struct edge_service {
    const struct grpc_method *methods;
    size_t n_methods;
};

struct edge_options {
    const struct config *config;
    struct core *core;
    struct tls_identity *identity; /* The edge takes a reference. */
    struct admission *admission;
    uint16_t port; /* 0 selects any free port. */
    enum tls_port use;
    const struct edge_service *const *services; /* In addition to health, standby and reflection. */
    size_t n_services;
};

/* Creates an edge and binds its port. Call it before the loop runs. */
lapse_result edge_open(uv_loop_t *loop, const struct edge_options *options, struct edge **edge,
                       struct lapse_error *error) LAPSE_MUST_USE;
uint16_t edge_port(const struct edge *edge);

/* Notifies the edge of new events in the ring, or of a change in the set of nodes that do not respond to the leader.
 * Any thread. */
void edge_wake(struct edge *edge);
/* Returns the mailbox of the edge's loop. Any thread. */
struct mailbox *edge_mailbox(struct edge *edge);

/* Stops accepting connections, sends GOAWAY, and closes watches with UNAVAILABLE. Calls `drained` when the last
 * connection has closed. Call it on the edge's loop. */
void edge_drain(struct edge *edge, uint32_t grace_ms, void (*drained)(void *arg), void *arg);
/* Replaces the TLS identity, and closes the open connections that the new one rejects. A rejected connection is closed
 * before its next call. Checking all connections takes about one second per thousand, however often the identity is
 * replaced. Call it on the edge's loop. */
void edge_set_identity(struct edge *edge, struct tls_identity *identity);
/* Closes the remaining handles. Call it after draining, when the core has completed all calls, and then call
 * edge_free. */
void edge_close(struct edge *edge);
void edge_free(struct edge *edge);

#endif
