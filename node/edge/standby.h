/* Serves Cluster.Standby: sends failover hints to clients whose primary node is silent, that is, does not respond to
 * the leader (docs/concepts/failover.md).
 *
 * All functions run on the edge's loop. */
#ifndef LAPSE_NODE_EDGE_STANDBY_H
#define LAPSE_NODE_EDGE_STANDBY_H

#include <sys/queue.h>
#include <uv.h>

#include "net/grpc/grpc_server.h"

struct edge;
struct edge_connection;

struct standby_table {
    /* The open Standby streams, in the order in which they were last checked against the node's spare capacity. */
    TAILQ_HEAD(, standby) streams;
    uint32_t n_streams;
    uint64_t silence_version; /* The last value of core_silence_version that was handled. */
    /* Starts the rounds of hints. Runs while the primary node of any stream does not respond to the leader. */
    uv_timer_t round;
    bool is_querying; /* A CORE_AWAITED_POINTS request is in flight; its response continues the round. */
};

extern const struct grpc_method standby_method;

void standby_open(struct edge *edge);
/* Starts a round of hints if the set of nodes that do not respond to the leader has changed. */
void standby_wake(struct edge *edge);
/* Closes streams if the node cannot serve, or needs their connections for other clients. Call it periodically. */
void standby_tick(struct edge *edge);
/* Checks that the node can serve and has spare capacity for this standby connection, which must never keep another
 * client out. Fails with UNAVAILABLE or RESOURCE_EXHAUSTED. */
lapse_result standby_check_availability(struct edge_connection *connection, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes all streams with UNAVAILABLE. */
void standby_end_all(struct edge *edge);
/* Closes the timer. The edge no longer has connections. */
void standby_close(struct edge *edge);

#endif
