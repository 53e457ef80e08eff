/* Confirms to the core that the callers of writes are still waiting (docs/design/replication.md#late-writes).
 *
 * While the node is paused, a cancellation or a disconnection waits in a socket. The core therefore sends a write only
 * if its `confirmed_us` is recent. The edge renews that time on each tick, except between a pause and the moment at
 * which it has processed all input of the write's connection.
 *
 * All functions run on the edge's loop. */
#ifndef LAPSE_NODE_EDGE_CALLERS_H
#define LAPSE_NODE_EDGE_CALLERS_H

#include <sys/queue.h>
#include <uv.h>

struct core_call;
struct edge;
struct edge_connection;
struct grpc_call;

/* The caller of one write. It must be zero at first, and its members are private. */
struct caller {
    struct core_call *call; /* NULL unless the caller is in the list. */
    struct edge_connection *connection;
    LIST_ENTRY(caller) link;
};

struct callers {
    LIST_HEAD(, caller) waiting;
    int64_t running_us; /* The latest boot time at which the loop is known to have run. */
    uint64_t n_pauses;
    uv_timer_t recheck; /* Active while the connection of a caller has unprocessed input after a pause. */
};

void callers_open(struct edge *edge);
void callers_close(struct edge *edge);
/* Renews the confirmations. Call it on each tick. */
void callers_confirm(struct edge *edge);

/* Starts to confirm the caller of `call`, which is not submitted yet. After a pause, it also shortens the call's
 * deadline by the time for which the request has certainly waited in the socket. */
void callers_add(struct caller *caller, const struct grpc_call *grpc, struct core_call *call);
/* Stops the confirmations, if any. Call it before the call or the connection is freed. */
void callers_remove(struct caller *caller);

#endif
