/* The state that determines whether an enforcement point may decide: its lease, revisions and cluster time. This module
 * performs no I/O, reads no clock and has no cache. The guard (client/lib/guard/lifecycle/guard.c) uses it.
 *
 *            registered, snapshot complete, lease granted
 *   STARTING ---------------------------------------> DECIDING <--------------------------+
 *      ^                                                | the lease expires                | the lease is renewed
 *      |                                                v                                  |
 *      |                                              STALE (denies everything) -----------+
 *      |  new instance: LEASE_EXPIRED, UNKNOWN          |
 *      '------------------------------------------------+--FENCED--> FENCED (permanent)
 *
 * Times are in microseconds of this machine's boot clock. The rules are (docs/design/leases.md):
 * - A lease is measured from the time at which the ping was sent.
 * - The position in the history never moves back, even for a new instance. An older event, snapshot or epoch is
 *   rejected.
 * - The cache belongs to one registration. If the instance was or may have been registered again, the guard discards
 *   the cache and registers as a new instance.
 * - A later epoch is accepted only if it is signed (docs/design/recovery.md#rollback-detection).
 * - Cluster time is an upper bound derived from pongs. It advances faster than the local clock by the maximum drift.
 *   It is never before a time that the cluster is known to have reached, because cluster time can jump forward. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_STATE_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_STATE_H

#include <stdbool.h>
#include <stdint.h>

enum guard_phase { GUARD_STARTING, GUARD_DECIDING, GUARD_STALE, GUARD_FENCED };

/* The latest position in the cluster's history that this or an earlier process has received. */
struct guard_known {
    uint64_t epoch, revision; /* With epoch 0, nothing is known and any history is accepted. */
    bool has_hash;            /* `hash` is the audit chain's hash at `revision`, which distinguishes two histories. */
    uint8_t hash[32];
};

enum guard_history {
    /* The node's epoch equals the known epoch. The stream's revisions are checked separately. */
    GUARD_HISTORY_CONTINUES,
    /* The cluster was restored: its epoch is later and has a valid signature. The guard must empty its cache and
     * register as a new instance. */
    GUARD_HISTORY_RESTORED,
    GUARD_HISTORY_EARLIER, /* The epoch is earlier than the known epoch. */
    GUARD_HISTORY_UNSIGNED /* A later epoch without a valid signature. */
};

#define GUARD_PINGS 8u /* Maximum number of pings in flight. A pong for an older ping is ignored. */

/* Any module may read this struct, but only guard_state.c writes it. */
struct guard_state {
    bool complete;  /* The cache contains a complete snapshot and all later events up to `revision`. */
    bool resyncing; /* The cache is complete, and the snapshot that will replace it is being received. */
    bool fenced;
    uint64_t admitted_revision;  /* The revision at which this instance was first admitted; 0 before that. */
    uint64_t epoch, revision;    /* The position of the cache, at which a new stream resumes. */
    uint64_t received, enforced; /* The revisions that may be acknowledged, on this and later streams. */
    /* The latest known position in the cluster's history. It is kept when the guard registers as a new instance. */
    struct guard_known known;
    int64_t valid_until_us;      /* Expiry of the lease (exclusive); 0 if there is no lease. */
    int64_t last_contact_us;     /* Send time of the latest ping that renewed the lease; 0 if there was none. */
    int64_t time_us, time_at_us; /* At `time_at_us`, cluster time was at most `time_us`; 0 if unknown. */
    int64_t reached_ms;          /* Cluster time is at least this; 0 if unknown. */
    uint64_t next_ping;
    struct {
        uint64_t sequence; /* The ping's sequence number; 0 if its pong has arrived or the stream was lost. */
        int64_t sent_us;
    } pings[GUARD_PINGS];
};

void guard_state_init(struct guard_state *state);
/* Records that a stream was admitted. An incomplete snapshot and all outstanding pings are discarded. The lease stays
 * valid until it expires. */
void guard_state_connected(struct guard_state *state);
/* Checks the epoch of a node that has accepted the registration; call it before guard_state_connected. The state
 * changes only if the result is GUARD_HISTORY_RESTORED. The caller must then empty the cache, call guard_state_ended,
 * and register as a new instance. */
enum guard_history guard_state_epoch(struct guard_state *state, uint64_t epoch, bool is_signed);
/* Checks the revisions with which a node has accepted the registration: that of the admission, and that of the
 * registration's commit. Returns false if the instance was registered again after its first admission. The caller must
 * then empty the cache, call guard_state_ended, and register as a new instance. */
bool guard_state_registered(struct guard_state *state, uint64_t admitted_revision, uint64_t registration_revision);
/* Records the loss of the stream, and discards the same state as guard_state_connected. It is idempotent. */
void guard_state_disconnected(struct guard_state *state);
/* Terminates this instance. A new instance starts with an empty cache, unless the point is fenced. The known history is
 * kept. */
void guard_state_ended(struct guard_state *state, bool fenced);

/* Records a ping and returns its sequence number. `now_us` must have been read before the ping is sent. */
uint64_t guard_state_ping(struct guard_state *state, int64_t now_us);
/* Records again a ping that was sent on the current stream before its admission. `sequence` is the result of
 * guard_state_ping for `sent_us`. */
void guard_state_restore_ping(struct guard_state *state, uint64_t sequence, int64_t sent_us);
/* Applies a pong with its `ttl_ms` and `time_us`. Unknown and duplicate sequence numbers are ignored. */
void guard_state_pong(struct guard_state *state, uint64_t sequence, uint32_t ttl_ms, int64_t time_us);
/* Records that cluster time has reached `time_ms`. An earlier time than the recorded one is ignored. */
void guard_state_reach(struct guard_state *state, int64_t time_ms);

enum guard_order {
    GUARD_ORDER_NEW,      /* The message advances the cache. */
    GUARD_ORDER_REPEATED, /* The cache already has the revision, for example from another stream. */
    GUARD_ORDER_INVALID   /* The message does not follow the previous one of its stream, or no snapshot precedes it. */
};
/* Classifies an event or a progress notice of a stream that has no gap up to the revision `delivered`, which must not
 * exceed the cache's revision. All such streams are prefixes of one sequence, so the longest is correct (P11). */
enum guard_order guard_state_order(const struct guard_state *state, uint64_t delivered, uint64_t epoch,
                                   uint64_t revision, bool is_event);

/* guard_state_event, _progress and _snapshot_end apply a message of the stream. They return false and change nothing if
 * it is inconsistent: an older revision, an unannounced snapshot, an event within a snapshot, or another epoch without
 * a resync. The caller must then close the stream. */
bool guard_state_event(struct guard_state *state, uint64_t epoch, uint64_t revision);
bool guard_state_progress(struct guard_state *state, uint64_t epoch, uint64_t revision);
/* Starts a resync, during which checks use the old cache. */
void guard_state_resync(struct guard_state *state);
bool guard_state_snapshot_end(struct guard_state *state, uint64_t epoch, uint64_t revision);
/* Stores the audit chain's hash (32 bytes) if `epoch` and `revision` are the known position. */
void guard_state_hash(struct guard_state *state, uint64_t epoch, uint64_t revision, const uint8_t *hash);

/* Advances `received` to `revision`. Call it once all accepted messages are applied to the cache and visible to all
 * threads. Does nothing while the cache is incomplete. */
void guard_state_receive(struct guard_state *state);
/* Records that all sessions whose access ended up to `revision` are terminated. `enforced` never exceeds `received` and
 * never decreases. */
void guard_state_enforce(struct guard_state *state, uint64_t revision);

/* Returns the phase at `now_us`, which must have been read after the check started. */
enum guard_phase guard_state_phase(const struct guard_state *state, int64_t now_us);
/* Returns an upper bound of cluster time at `now_us`, rounded up to milliseconds. Returns INT64_MAX if cluster time is
 * unknown, so that every deadline counts as passed. */
int64_t guard_state_time_ms(const struct guard_state *state, int64_t now_us);
/* Returns the time since `last_contact_us`, or -1 if the lease was never renewed. */
int64_t guard_state_staleness_ms(const struct guard_state *state, int64_t now_us);
/* Returns the time until the lease expires, or 0 if the phase is not DECIDING. */
int64_t guard_state_valid_for_ms(const struct guard_state *state, int64_t now_us);

#endif
