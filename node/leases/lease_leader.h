/* The leader's side of the enforcement leases. It decides which nodes may renew leases, when each point's lease expires
 * at the latest, and which barriers are complete (rules P2, P4, P7 and P8 in docs/design/leases.md). The module exists
 * on every node, but is active only on the leader.
 *
 *   points (store)  x  nodes  -->  latest expiry of each lease       acks, deregistrations (reports)
 *                                        \                           /
 *   open barriers (store) -----------------> each point's receipt --> RECORD_RECEIPTS, DEREGISTER_POINT (leader only)
 *
 * It runs on one thread and does no I/O except through lease_leader_io. Callbacks run from lease_leader_receive,
 * _applied, _tick and _flush. */
#ifndef LAPSE_NODE_LEASES_LEASE_LEADER_H
#define LAPSE_NODE_LEASES_LEASE_LEADER_H

#include "store/store.h"

struct lease_leader;

struct lease_leader_io {
    void (*send)(void *arg, uint64_t to, struct slice frame);
    /* Proposes a command as the cluster itself, in this term only (replica_write with `leader_only`). `command` is
     * borrowed for the call. The outcome appears in the store (lease_leader_applied) or is reported with
     * lease_leader_refused. */
    void (*propose)(void *arg, const struct command *command);
    /* Returns the boot time since which a majority is known to have been in this term, or INT64_MIN if it is
     * unknown. */
    int64_t (*evidence_us)(void *arg);
    /* Returns the current cluster time, for receipts. */
    int64_t (*time_ms)(void *arg);
};

struct lease_leader *lease_leader_new(const struct store *store, int64_t now_us, const struct lease_leader_io *io,
                                      void *arg);
void lease_leader_free(struct lease_leader *leader);

/* Sets the effective membership, and remembers removed members. Call it on every node, from the replica's start on. */
void lease_leader_set_members(struct lease_leader *leader, const uint64_t *ids, uint32_t n, int64_t now_us);
/* Starts leading `term`, which this node has led since `since_us`. Call lease_leader_end when it loses leadership. */
void lease_leader_begin(struct lease_leader *leader, uint64_t term, int64_t since_us);
void lease_leader_end(struct lease_leader *leader);
/* Handles a change of the store. `ready` means that the store contains the first entry of this term, and therefore
 * everything committed before it. */
void lease_leader_applied(struct lease_leader *leader, bool ready, int64_t now_us);
void lease_leader_set_store(struct lease_leader *leader, const struct store *store);
/* Handles a frame from the lease_node of node `from`, whose current process has the ID `incarnation`. Frames of other
 * terms are ignored. Read `now_us` after receiving the frame, because the age of the leader's last confirmation by a
 * majority, which limits the node lease, is measured at that time. */
void lease_leader_receive(struct lease_leader *leader, uint64_t from, uint64_t incarnation, uint64_t term,
                          struct slice frame, int64_t now_us);
/* Records an applied event of `bytes` that a timer or a bulk revocation has caused. */
void lease_leader_count_paced_event(struct lease_leader *leader, uint64_t revision, size_t bytes, int64_t now_us);
/* Returns true if the links to the points have capacity for another batch of such events. Call it after each event and
 * after lease_leader_flush. */
bool lease_leader_allows_batch(struct lease_leader *leader, int64_t now_us);
/* Reports that a proposal was not appended to the log, or that its outcome is unknown. */
void lease_leader_refused(struct lease_leader *leader, int64_t now_us);

void lease_leader_flush(struct lease_leader *leader, int64_t now_us);
void lease_leader_tick(struct lease_leader *leader, int64_t now_us);
int64_t lease_leader_next_due_us(const struct lease_leader *leader);

struct lease_leader_status {
    uint32_t points;
    uint64_t receipts_enforced, receipts_failed, receipts_lease_expired, receipts_left; /* Proposed by this process. */
};
void lease_leader_get_status(const struct lease_leader *leader, struct lease_leader_status *status);

#endif
