/* One node's part in the cluster: libraft's core, the log, the store, and cluster time, without any I/O of its own.
 *
 * The driver (lapsed's core loop, or the simulator) feeds it time, frames from peers and finished storage jobs; it gets
 * frames to send, jobs to do, and events. One thread. What an application calls:
 *
 *   replica_write   on any node: the command reaches the leader, is committed, and is applied here before `done` is
 *                   called
 *   replica_read    on any node: `done` is called when the local store reflects everything acknowledged before the call
 *
 *   write --> [batch] --> entry --> raft_step --> log + peers --> commit --> store_apply --> done, observer
 *       \--would change nothing--> read --it is so--> done
 *
 * A write belongs to the node that took it: every command in the log carries (node, sequence), and each node finds its
 * own again when it applies them. So there are no result messages, and a write that was forwarded to a leader that died
 * is sent again to the next one under the same request key, which the store recognises.
 *
 * A command that would change nothing never enters the log: a refusal, or the answer to a repeated request, is handled
 * as a read (docs/decisions/0022-refused-before-the-log.md).
 *
 * Callbacks (`done`, the observer) run from replica_flush or replica_tick or replica_receive or replica_storage_done,
 * never from replica_write or replica_read. */
#ifndef LAPSE_RAFT_REPLICA_REPLICA_H
#define LAPSE_RAFT_REPLICA_REPLICA_H

#include "raft/consensus/members.h"
#include "raft/log/log.h"
#include "raft/peers/directory_ids.h"
#include "raft/time/cluster_clock.h"
#include "store/store.h"

struct replica;

struct replica_time {
    int64_t boot_us;  /* CLOCK_BOOTTIME in microseconds */
    int64_t wall_ms;  /* CLOCK_REALTIME */
    bool wall_is_set; /* the kernel reports that the clock is synchronized (NTP) */
};

/* What the driver provides. */
struct replica_io {
    void (*clock)(void *arg, struct replica_time *now);
    /* Takes the job; hands it back through replica_storage_done, later, from the loop, in each disk queue's order. */
    void (*storage)(void *arg, struct storage_job *job);
    /* Best effort, borrowed for the call. */
    void (*send)(void *arg, uint64_t to, struct slice frame);
};

/* Notifications to the driver. NULL members are not called. */
struct replica_observer {
    /* Every applied command in log order, on every node, its events first. `index` is the entry's. */
    void (*on_event)(void *arg, const struct store_event *event);
    void (*on_applied)(void *arg, uint64_t index, const struct command *command, const struct store_outcome *outcome);
    /* A snapshot was installed: the store was replaced, so new events do not continue what was derived from the old
     * one. */
    void (*on_store_replaced)(void *arg);
    /* State, leader (0: unknown) or term changed. */
    void (*on_leadership)(void *arg, enum replica_state state, uint64_t leader, uint64_t term);
    /* The configuration in force (also at start, if there is one). Borrowed. */
    void (*on_members)(void *arg, const struct replica_member *members, uint32_t n);
    /* The disk failed or an invariant broke: the replica has stopped for good and the process must end. Nothing
     * acknowledged is lost. */
    void (*on_fatal)(void *arg, const struct lapse_error *error);
    /* Another node's lease frame (or one of our own, sent to ourselves) of our present term; `life` is that of its
     * sender's process. Comes from replica_receive or replica_flush; borrowed. */
    void (*on_lease)(void *arg, uint64_t from, uint64_t life, uint64_t term, struct slice frame);
    /* A member's audit frame, of whatever term. Borrowed. */
    void (*on_audit)(void *arg, uint64_t from, struct slice frame);
    /* Whether the log may be dropped up to the state at `revision`: all that is derived from it is safe elsewhere.
     * Called repeatedly while it returns false; NULL: always yes. It doesn't hold the log back beyond
     * LIMIT_LOG_HELD_SNAPSHOTS times the size at which a snapshot is taken, nor when the leader sends a snapshot. */
    bool (*may_drop)(void *arg, uint64_t revision);
    /* How long a frame to another node and its answer took, without any disk. One measurement at a time runs for each
     * node. */
    void (*on_round_trip)(void *arg, int64_t took_us);
    /* For the log of the daemon: a fault that does not stop it (clocks that disagree, a peer that sends invalid
     * frames). */
    void (*on_warning)(void *arg, const struct lapse_error *error);
};

struct replica_options {
    uint64_t node_id;
    uint32_t election_timeout_ms;     /* 0: 150 */
    uint32_t heartbeat_ms;            /* 0: 10; at least a sixtieth of the election timeout */
    uint64_t snapshot_bytes;          /* log bytes after which a snapshot is taken, more for a large state; 0: 64 MiB */
    uint64_t snapshot_entries;        /* or entries; 0: 500,000 */
    uint64_t trailing_entries;        /* kept behind a snapshot for slow followers; 0: 8,192 */
    uint64_t loaded_bytes;            /* of applied entries stay in memory, older ones only on disk; 0: 8 MiB */
    uint32_t clock_skew_ms_max;       /* wall clocks that differ by more are a fault (on_warning); 0: 500 */
    uint32_t waiting_max;             /* writes and reads that may wait; past it RESOURCE_EXHAUSTED; 0: 65,536 */
    uint32_t disk_hangs_ms;           /* the log's disk counts as hung if it finishes nothing for this long; 0: 5,000 */
    uint64_t seed;                    /* election jitter */
    const struct clock_memory *clock; /* from an earlier process within this boot; NULL: there is none. Copied */
    int64_t reached_ms;               /* the cluster time that an earlier process had reached; 0: not known */
    struct store_options store;
};

/* Takes what log_open found (consumes state's entries, store and snapshot; the caller still calls log_state_free on the
 * emptied struct). Nothing happens before replica_start. */
struct replica *replica_new(const struct replica_options *options, const struct replica_io *io,
                            const struct replica_observer *observer, void *arg);
lapse_result replica_start(struct replica *replica, struct log_state *state, struct lapse_error *error) LAPSE_MUST_USE;
/* Ends all waiting operations with UNAVAILABLE through `done` (this once on this stack). The store and the status can
 * still be read. */
void replica_finish(struct replica *replica);
/* replica_finish, and frees. Storage jobs must have come back, or never will. */
void replica_free(struct replica *replica);

/* The driver's duties. */
int64_t replica_next_due_us(struct replica *replica); /* boot time at which to call replica_tick at the latest */
void replica_tick(struct replica *replica);           /* timeouts: raft, deadlines of grants, waiting operations */
/* Any result but OK means that the link on which the frame came should end. PERMISSION_DENIED: `from` may not talk to
 * this node, so nothing in the frame was read. INVALID_ARGUMENT: no correct node sends such a frame; its invalid part
 * had no effect. */
lapse_result replica_receive(struct replica *replica, uint64_t from, struct slice frame,
                             struct lapse_error *error) LAPSE_MUST_USE;
void replica_storage_done(struct replica *replica, struct storage_job *job);
/* A hint, which may be wrong: node `id`'s process is gone, since its links ended and its port refuses. If it leads, an
 * election begins at once (raft/consensus/consensus_early.c). */
void replica_peer_gone(struct replica *replica, uint64_t id);
/* Another hint: both links with node `id` have ended. If it is far away, it is assumed to be gone. */
void replica_peer_lost(struct replica *replica, uint64_t id);
/* Once at the end of each loop iteration, after all input: batches waiting commands into entries, sends waiting frames,
 * and calls `done` of finished operations. */
void replica_flush(struct replica *replica);

/* Operations that wait. The caller owns their memory, and must keep it until `done` is called (exactly once). */
struct replica_read {
    /* OK: `time_ms` is an upper bound of cluster time now, at which the store may be asked. UNAVAILABLE: no quorum
     * answered in time. */
    void (*done)(struct replica_read *read, lapse_result result, int64_t time_ms);
    void *owner;
    /* Set by the caller: the store must also reflect everything that was in the leader's log when it answered,
     * committed or not. */
    bool whole_log;
    /* private */
    uint64_t round; /* the round that covers this read */
    uint64_t index; /* what must be applied */
    uint64_t end;   /* of the leader's log, if that must be applied */
    int64_t deadline_us;
    int64_t leader_time_us; /* cluster time, not earlier than any moment before `leader_stamp_us` */
    int64_t leader_stamp_us;
    lapse_result result;
    uint8_t stage;
    struct replica_read *next, *prev;
};
void replica_read(struct replica *replica, struct replica_read *read, int64_t timeout_ms);

struct replica_write {
    /* OK or the store's refusal in `outcome->error`; UNAVAILABLE: no leader was found in time, it did not happen as far
     * as this node knows; UNKNOWN: it may have happened or still happen (ask again with the same request key);
     * RESOURCE_EXHAUSTED: too much is waiting; ABORTED (`leader_only`): it did not and will not happen. Inside `done`
     * the local store is the one right after the command (when it was applied). */
    void (*done)(struct replica_write *write, const struct store_outcome *outcome);
    void *owner;
    /* Set by the caller: the write happens only if this node leads and appends it to the log in the current term. Never
     * forwarded, never sent again. Always so for COMMAND_SET_TIME. */
    bool leader_only;
    /* private */
    uint64_t sequence;
    int64_t deadline_us;
    int64_t resend_us; /* when to stop waiting for what was sent; INT64_MAX: never */
    uint32_t attempts; /* times sent */
    bool has_key;
    uint8_t stage, lane;
    struct buf command;
    struct store_outcome outcome;
    struct replica_read read; /* confirms that the command would change nothing */
    struct replica_write *next, *prev, *chain;
};
/* `timeout_ms` > 0; it is capped at LIMIT_MAJORITY_MS, as for reads. The command is encoded (copied) now. Only a
 * command with a request key is sent again after its leader dies. */
void replica_write(struct replica *replica, struct replica_write *write, const struct command *command,
                   int64_t timeout_ms);
/* The same for the bytes of a command, as command_encode made them. */
void replica_write_encoded(struct replica *replica, struct replica_write *write, struct slice command,
                           int64_t timeout_ms);

/* Gives up on a waiting operation: `done` is not called any more. */
void replica_cancel_write(struct replica *replica, struct replica_write *write);
void replica_cancel_read(struct replica *replica, struct replica_read *read);

/* Ends all operations that wait for other nodes with the next flush, as if they had timed out. */
void replica_end_waiting(struct replica *replica);

/* Asks a leader to hand over (0: to a preferred voter if one is healthy, else to the one whose log is most up to date).
 * Best effort; FAILED_PRECONDITION when not leader or alone. */
lapse_result replica_transfer(struct replica *replica, uint64_t to, struct lapse_error *error) LAPSE_MUST_USE;
/* Reports whether an upgrade is under way. Meanwhile a leader doesn't hand over to a preferred node. */
void replica_set_upgrading(struct replica *replica, bool upgrading);

/* --- Backups: the bytes of a snapshot file (raft/log/backup_file.h) of one moment, one backup at a time ---
 *
 *   begin --> done(BACKUP_SAVE job: `size`, `checksum`) --> read(0) --> done(BACKUP_READ job: `chunk`, `last`) --> ...
 *         --> end */
struct replica_backup {
    /* `job` is borrowed. If it failed, the owner calls replica_backup_end next. */
    void (*done)(struct replica_backup *backup, const struct storage_job *job);
    void *owner;
    /* These describe the state in the backup; they are set when it is saved. */
    uint64_t revision;
    int64_t time_ms;
    struct store_counts counts;
};
/* Begins a backup that includes everything applied here so far. UNAVAILABLE: another backup is under way, or the disk
 * is low on space; another node may be able to do it. */
lapse_result replica_backup_begin(struct replica *replica, struct replica_backup *backup,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* One at a time, after `done`. */
void replica_backup_read(struct replica *replica, uint64_t offset);
/* May be called at any time, also for a backup that never began. `done` is not called afterwards. */
void replica_backup_end(struct replica *replica, struct replica_backup *backup);

/* --- For leases (docs/decisions/0010-enforcement-leases.md) --- */

/* Sends a lease frame of at most LIMIT_SNAPSHOT_CHUNK bytes, best effort; one to ourselves comes back with the next
 * flush. */
void replica_send_lease(struct replica *replica, uint64_t to, struct slice frame);
/* Likewise an audit frame, to another node. */
void replica_send_audit(struct replica *replica, uint64_t to, struct slice frame);
/* Returns the number that identifies this run of the process. All its frames carry it. Not 0. */
uint64_t replica_life(const struct replica *replica);
/* Whether this node leads, knows cluster time, and has applied its own term's first entry (and so everything committed
 * in earlier terms). */
bool replica_is_ready(const struct replica *replica);
/* The boot time such that a majority is known to have been in our term at or after it; now for a sole voter; INT64_MIN
 * when not leading or not known. */
int64_t replica_evidence_us(const struct replica *replica);
/* Stores the IDs of the other members that do not respond to the current leader, and returns their number. The result
 * is a hint that may be wrong or out of date. It is empty until the leader of the current term has reported. */
uint32_t replica_silent_members(const struct replica *replica, uint64_t ids[LIMIT_PEERS]);
/* When this node won the present term: every vote for it was cast before. INT64_MIN when not leading. */
int64_t replica_leading_since_us(const struct replica *replica);
/* Gets the clock state from which the next process within this boot continues. Returns false if cluster time is not
 * known. */
bool replica_get_clock(const struct replica *replica, struct clock_memory *memory);

/* How far `id` has acknowledged the log in the present term, which it can't have forgotten. False: nothing yet, or this
 * node doesn't lead. */
bool replica_acknowledged(const struct replica *replica, uint64_t id, struct log_position *position);

/* Membership, on the leader: one change at a time, outcome by on_members; FAILED_PRECONDITION when not leader or one is
 * under way. A newcomer is added as spare and promoted to voter once it has caught up. */
lapse_result replica_add(struct replica *replica, uint64_t id, const char *address,
                         struct lapse_error *error) LAPSE_MUST_USE;
lapse_result replica_move(struct replica *replica, uint64_t id, const char *address,
                          struct lapse_error *error) LAPSE_MUST_USE;
lapse_result replica_promote(struct replica *replica, uint64_t id, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result replica_remove(struct replica *replica, uint64_t id, struct lapse_error *error) LAPSE_MUST_USE;

/* --- Which nodes may talk to this node: raft/replica/replica_welcome.c --- */

bool replica_is_welcome(const struct replica *replica, uint64_t id);
/* The newest configuration that is applied here, as members_decode takes it, and its index in the log; empty: none.
 * Valid until the next driver call. */
struct slice replica_configuration(const struct replica *replica, uint64_t *index);
/* Node `by` reports its configuration. Returns whether the report is trusted and newer than ours; if so, the members in
 * it are accepted, too. */
bool replica_told_members(struct replica *replica, uint64_t by, uint64_t index, const struct members *members);
/* The operator names nodes that this one may listen to (node.join). */
void replica_join(struct replica *replica, const struct members *members);

const struct store *replica_store(const struct replica *replica);
/* Reports whether this node's disk is low on space; call it about every 100 ms. While no majority of the voters has
 * room, the cluster refuses commands that create access (REQUEST, APPROVE, SET_TOKEN, eligibility, roles that add) with
 * RESOURCE_EXHAUSTED. Commands that end or deny access still work. A leader without room hands over to a node that has
 * room. */
void replica_set_low_on_space(struct replica *replica, bool low);
/* replica_short_of_space() returns whether no majority has room, as far as this node knows: a leader learns at once of
 * members that are silent. `who` gets the nodes without room, each with its reason. */
#define REPLICA_SPACE_SIZE 200u
bool replica_short_of_space(const struct replica *replica, char *who, size_t size);
/* How much memory this node has left beyond what it must keep free. 'tight' refuses new access to requesters that
 * already hold much memory (store_holds_much), 'short' refuses all new access; in the whole cluster if this node votes.
 * Report it about every 100 ms. `bytes_max`: how much the node may use, for messages. */
enum replica_memory { REPLICA_MEMORY_ENOUGH, REPLICA_MEMORY_TIGHT, REPLICA_MEMORY_SHORT };
void replica_set_memory(struct replica *replica, enum replica_memory memory, uint64_t bytes_max);
/* Returns the voter that is shortest of memory, as far as this node knows: a leader hears from all voters, other nodes
 * know only about themselves. 0: all have enough. */
uint64_t replica_short_of_memory(const struct replica *replica);
/* Reports how far data derived from the log has fallen behind, in percent of the lag that it can bear. This slows a
 * leader down (raft/time/throttle.h). */
void replica_set_pressure(struct replica *replica, uint32_t percent);

struct replica_status {
    enum replica_state state;
    uint64_t id, leader, term, commit_index, applied_index, last_index, snapshot_index;
    int64_t time_ms;    /* estimate of cluster time, upper bound; 0: not known yet */
    int64_t reached_ms; /* the cluster time reached, by this process or earlier ones; 0: not known */
    uint64_t writes_waiting, reads_waiting;
    int64_t disk_stalled_ms; /* how long the disk has finished none of the log's pending writes; 0: it works */
    bool disk_hangs;         /* a leader hands over, a follower can't acknowledge anything */
    int64_t round_trip_us;   /* to the furthest voter, at best; 0: not known yet, or there is no other */
    uint64_t elections;      /* terms seen to begin since start */
    struct {
        uint64_t taken, begun, wrong; /* raft/consensus/consensus.h: struct consensus_hints */
    } hints;                          /* that the leader's process is gone */
    uint64_t snapshots_taken, snapshots_installed;
};
void replica_get_status(const struct replica *replica, struct replica_status *status);
/* Members in force; valid until the next driver call. */
uint32_t replica_members(const struct replica *replica, const struct replica_member **members);

/* Fills the entries with which `lapsed init` begins a cluster's log: the configuration, then INIT. `recovery_key`: as
 * in struct command. `policy`, an encoded one or empty, is applied in the first operator's name, in the same entry as
 * INIT: no request gets between the two. */
lapse_result replica_bootstrap(const struct replica_member *members, uint32_t n, const char *cluster,
                               const char *first_operator, struct slice recovery_key, struct slice policy,
                               struct log_entry entries[2], struct lapse_error *error) LAPSE_MUST_USE;

#endif
