/* A node's enforcement leases: the real lease_node and lease_leader, connected to replica, store and ring as in
 * lapsed's core (node/core/core_lease.c), the streams of its points, and the calls that wait for a barrier. All of it
 * ends with the process. */
#ifndef LAPSE_TESTS_SIM_NODE_LEASE_H
#define LAPSE_TESTS_SIM_NODE_LEASE_H

#include "node/leases/lease_leader.h"
#include "node/leases/lease_node.h"
#include "raft/replica/replica.h"
#include "tests/sim/node.h"
#include "tests/sim/points/point_link.h"

struct node_lease;

/* Call node_lease_new after the replica was made, and node_lease_started when it runs. */
struct node_lease *node_lease_new(struct sim_node *node);
void node_lease_started(struct node_lease *lease);
void node_lease_free(struct node_lease *lease);

/* Called by the replica's observer. */
void node_lease_on_frame(struct node_lease *lease, uint64_t from, uint64_t life, uint64_t term, struct slice frame);
void node_lease_on_leadership(struct node_lease *lease, enum replica_state state, uint64_t leader, uint64_t term);
void node_lease_on_members(struct node_lease *lease, const struct replica_member *members, uint32_t n);
void node_lease_on_applied(struct node_lease *lease);
void node_lease_on_store_replaced(struct node_lease *lease);

/* Called in each iteration of the node's loop, before and after replica_flush. */
void node_lease_tick(struct node_lease *lease);
void node_lease_flush(struct node_lease *lease);
int64_t node_lease_next_due_us(const struct node_lease *lease);

/* A message of a point has arrived at the machine. Pings go to the edge first, which is an actor of its own: it runs
 * between the core's iterations and while the core is held up, and may be held up itself. */
void node_lease_mail(struct sim_node *node, struct point_link *link, const struct point_message *message);

/* Waits until a barrier is enforced (or received, at `level`). Calls back when it is, or when it can't be any more
 * (FAILED). The caller owns the memory. */
struct node_wait {
    void (*done)(struct node_wait *wait, bool ok);
    void *owner;
    uint64_t barrier;
    enum receipt_level level; /* RECEIPT_ENFORCED, or RECEIPT_RECEIVED */
    /* private */
    bool received; /* the leader has reported that */
    struct node_wait *next;
};
/* Like lapse.v1.ReceiptLevel. These levels are never committed. */
#define RECEIPT_RECEIVED 5
#define RECEIPT_WAITING 6
void node_lease_wait(struct node_lease *lease, struct node_wait *wait);
void node_lease_cancel(struct node_lease *lease, struct node_wait *wait);

/* For node_stream.c. */
struct lease_node *node_lease_node(struct node_lease *lease);
struct promise_source *node_lease_source(struct node_lease *lease);
struct sim_node *node_lease_owner(struct node_lease *lease);

/* --- node_stream.c --- */

/* A stream, served as in node/api/service_enforcement.c. */
struct node_stream {
    struct node_lease *lease;
    struct point_link *link;
    struct random_id instance;
    char scope[64];
    uint64_t registered;      /* the revision of its registration */
    uint64_t epoch, revision; /* the cursor's position */
    uint64_t resume;          /* the revision that the point reported to have; 0: none */
    struct guard_known known; /* the history that the point has seen */
    uint64_t wanted;          /* the store needs this revision before the stream is served */
    uint64_t sent;            /* the highest revision that may be acknowledged */
    bool admitted, serving, marked, in_snapshot;
    uint64_t snapshot_cursor;
    bool scans_locks;                /* in_snapshot: the grants are sent, and locks follow */
    char after_lock[LOCK_NAME_SIZE]; /* the name of the last lock that was sent */
    struct lease_stream *promises;
    struct promise_gate gate;
    uint32_t under_way; /* messages from the edge to the core */
    bool writing;
    struct replica_write write;
    int64_t heard_us, marked_us; /* boot time */
    struct node_stream *next;
};

struct node_stream *stream_open(struct node_lease *lease, struct point_link *link, const struct point_message *message);
void stream_take(struct node_stream *stream, const struct point_message *message);
void stream_pong(struct node_stream *stream, const struct point_message *ping, struct promise promise);
/* Sends what is ready. False: the stream is over and must be closed. */
bool stream_pump(struct node_stream *stream);
/* Doesn't remove the stream from its list: the owner does. */
void stream_close(struct node_stream *stream, bool told);
void stream_on_store_replaced(struct node_stream *stream);
void stream_on_admitted(struct node_stream *stream, uint64_t revision);

#endif
