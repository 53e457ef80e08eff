/* A node's side of the enforcement leases: it renews the leases of the connected points, and reports on them to the
 * leader.
 *
 *   stream:  open --> REQUESTED --leader responds--> ADMITTED --> pings get renewals --> close
 *                        ^                            |
 *                        '---- another term ----------'
 *   to the leader, at most once per iteration, and at least every LEASE_PING_US:
 *     PING(sent, process age, applied revision) + REPORT(session, sequence, items: requests, acks, suspended, gone)
 *   from the leader:
 *     PONG(echo of sent: node lease, or none) + acknowledgement of the report's sequence + admissions, refusals, ends
 *     + progress of barriers that this node follows
 *
 * A renewal requires all of the following:
 * - The node holds a node lease of the current term (P4).
 * - The leader has admitted the stream in that term (P2).
 * - The point has received the barriers in its scope that this node applied a third of a lease ago or earlier (P5).
 * - The point is not synchronizing, and has received its activation (P10).
 *
 * The module runs on one thread and does no I/O except through lease_node_io. Callbacks run from lease_node_receive,
 * _applied, _tick and _flush, and never from the functions that operate on a stream. */
#ifndef LAPSE_NODE_LEASES_LEASE_NODE_H
#define LAPSE_NODE_LEASES_LEASE_NODE_H

#include "node/leases/lease.h"
#include "node/shared/renewal_gate.h"
#include "store/store.h"

struct lease_node;
struct lease_stream; /* One stream of a point. Owned by lease_node. */

enum lease_end {
    LEASE_END_EXPIRED = 1,
    LEASE_END_FENCED,
    LEASE_END_UNKNOWN,
    LEASE_END_LOCKED,  /* Fenced by a lock on the point's ID. */
    LEASE_END_REPLACED /* Replaced by a newer stream of the same instance. */
};

/* A barrier's state, as the leader last reported it. */
struct lease_progress {
    uint64_t barrier;
    /* Number of elements in `points`, at most LEASE_PROGRESS_MAX. The array lists only points without an ENFORCED
     * receipt, and starts with the WAITING points. */
    uint32_t n;
    struct lease_progress_point {
        char point[LIMIT_POINT_ID + 1];
        uint8_t level; /* enum lease_level or receipt_level */
        uint32_t left_ms;
    } *points;
};
#define LEASE_PROGRESS_MAX 100u

/* Returns whether the point `id` has an instance that is registered, not fenced, and newer than `revision`. */
bool lease_has_successor(const struct store *store, struct slice id, uint64_t revision);

struct lease_node_io {
    /* Sends a frame to the leader, which may be this node. Delivery is best effort. `frame` is borrowed for the
     * call. */
    void (*send)(void *arg, uint64_t to, struct slice frame);
    /* Reports that the leader has admitted the stream. The stream must not be served until the store has applied
     * `revision`. Also called when a stream is readmitted, after a leader change or after its renewals were
     * suspended. The stream then continues. */
    void (*on_admitted)(void *arg, void *owner, uint64_t revision);
    /* Reports that the stream was closed. lease_node has already freed it. */
    void (*on_ended)(void *arg, void *owner, enum lease_end reason);
    /* Reports the progress of a barrier passed to lease_node_follow. `progress` is borrowed for the call. */
    void (*on_progress)(void *arg, const struct lease_progress *progress);
    /* Returns an upper bound of the current cluster time in microseconds, or 0 if unknown. Used only with
     * lease_node_share. */
    int64_t (*time_us)(void *arg);
};

/* Creates the node. `incarnation` identifies this process (replica_incarnation). `now_us` counts as the start of the
 * process. It must not precede the last lease renewal by an earlier process of this node, so lock the data directory
 * before reading the clock. lease_node_set_store replaces `store` when a snapshot is installed. */
struct lease_node *lease_node_new(uint64_t node_id, uint64_t incarnation, const struct store *store, int64_t now_us,
                                  const struct lease_node_io *io, void *arg);
void lease_node_free(struct lease_node *node); /* Frees open streams without a callback. */

/* Inputs from the replica, in this order: the term or the leader (0 if unknown) has changed, commands were applied, the
 * store was replaced, and a frame of `term` has arrived from the leader. */
void lease_node_set_term(struct lease_node *node, uint64_t term, uint64_t leader, int64_t now_us);
void lease_node_applied(struct lease_node *node, int64_t now_us);
void lease_node_set_store(struct lease_node *node, const struct store *store, int64_t now_us);
void lease_node_receive(struct lease_node *node, uint64_t from, uint64_t term, struct slice frame, int64_t now_us);

/* Returns the owner of the instance's open stream, or NULL if the instance has no stream on this node. */
void *lease_node_find_owner(const struct lease_node *node, struct random_id instance);
/* Returns the highest revision that the instance has confirmed to this node as enforced, or 0. */
uint64_t lease_node_find_enforced(const struct lease_node *node, struct random_id instance);
/* Opens a stream for an instance whose registration this node has applied. An older stream of the instance on this node
 * is closed with LEASE_END_REPLACED. */
struct lease_stream *lease_node_open(struct lease_node *node, struct random_id instance, void *owner, int64_t now_us);
/* Opens a second stream of an instance (P11), for which only lease_node_confirm and lease_node_close may be called. It
 * is never admitted, and changes nothing that the node reports about the instance's lease. It is closed when the
 * instance is fenced or deregistered, and by a newer second stream. */
struct lease_stream *lease_node_open_second(struct lease_node *node, struct random_id instance, void *owner,
                                            int64_t now_us);
void lease_node_close(struct lease_node *node, struct lease_stream *stream, int64_t now_us);
/* Renews the point's lease in response to a ping. Returns how many milliseconds the point may use its cached grants,
 * counted from when it sent the ping, or 0 if the renewal is refused. The renewal counts as issued on return. Read
 * `now_us` after receiving the ping. */
uint32_t lease_node_renew(struct lease_node *node, struct lease_stream *stream, int64_t now_us);
/* Allows other threads to renew leases too (renewal_gate.h). The node keeps `source` up to date, and `source` must
 * outlive it. */
void lease_node_share(struct lease_node *node, struct renewal_source *source);
/* Attaches a gate (renewal_gate.h) to the stream, through which an edge thread renews the point's lease. The node opens
 * the gate while the stream may get renewals, and closes it before reporting to the leader that the renewals have
 * stopped. The gate is borrowed until the stream is closed by either side, or the node is freed. */
void lease_node_delegate(struct lease_stream *stream, struct renewal_gate *gate);
/* Advances the revisions that the point has received and enforced, and ignores smaller values. The caller must have
 * checked that neither exceeds the last revision sent to the point. */
void lease_node_ack(struct lease_node *node, struct lease_stream *stream, uint64_t received, uint64_t enforced);
/* Forwards to the leader a revision that the point has confirmed as enforced on its second stream. The caller must have
 * checked it as for lease_node_ack. */
void lease_node_confirm(struct lease_node *node, struct lease_stream *stream, uint64_t enforced);
/* Records that the point has deregistered and makes no further decisions. `not_ended` means that existing sessions are
 * still open. */
void lease_node_deregister(struct lease_node *node, struct lease_stream *stream, bool not_ended);

/* Subscribes to a barrier's progress. on_progress reports each change until the barrier is complete or unfollowed.
 * Calls are counted, so each one needs its own lease_node_unfollow. */
void lease_node_follow(struct lease_node *node, uint64_t barrier);
void lease_node_unfollow(struct lease_node *node, uint64_t barrier);

/* Sends pending changes. Call it at the end of each loop iteration. */
void lease_node_flush(struct lease_node *node, int64_t now_us);
void lease_node_tick(struct lease_node *node, int64_t now_us);
int64_t lease_node_next_due_us(const struct lease_node *node);

struct lease_node_status {
    bool holds_lease;
    enum lease_loss lack; /* The reason why the node holds no node lease, if it holds none. */
    uint32_t streams, admitted;
    uint64_t renewals, refused_renewals;
};
void lease_node_get_status(const struct lease_node *node, int64_t now_us, struct lease_node_status *status);

#endif
