/* The inside of a replica, shared by the replica_*.c files only.
 *
 *   replica.c           lifecycle, the driver's entry points, leadership
 *   replica_welcome.c   which nodes' frames are accepted
 *   replica_link.c      frames: envelope, replication, barriers
 *   replica_log.c       what consensus wants on disk, and what the disk reports
 *   replica_disk.c      whether that disk hangs
 *   replica_apply.c     committed entries into the store
 *   replica_batch.c     the leader: commands into entries, expiry
 *   replica_write.c     writes that wait, on any node
 *   replica_read.c      reads that wait, on any node; the leader's rounds
 *   replica_lease.c     lease frames, and what leases rest on
 *   replica_memory.c    which voter's memory runs short
 *   replica_space.c     which nodes' disks are full
 *   replica_snapshot.c  taking snapshots, one node after the other
 *   replica_prefer.c    handing over to a node that operators prefer
 *   replica_backup.c    backups
 *   replica_members.c   membership, transfer of leadership, bootstrap
 *   transfer_send.c, transfer_receive.c   snapshots from node to node */
#ifndef LAPSE_RAFT_REPLICA_REPLICA_INTERNAL_H
#define LAPSE_RAFT_REPLICA_REPLICA_INTERNAL_H

#include "raft/consensus/consensus.h"
#include "raft/peers/message.h"
#include "raft/replica/entry.h"
#include "raft/replica/outbox.h"
#include "raft/replica/replica.h"
#include "raft/replica/sender.h"
#include "raft/replica/transfer.h"
#include "raft/time/cluster_clock.h"
#include "raft/time/evidence.h"
#include "raft/time/throttle.h"

/* The first entries must be the same on every node that begins with them, so nothing in them may come from a clock: the
 * first command has the earliest possible time, and the leader's clock takes over with the second. */
#define BOOTSTRAP_TIME_MS 1
#define BOOTSTRAP_ENTRIES 2u

/* Other nodes that we remember the stamps of: members, and some that no longer are. */
#define PEERS_MAX (2 * LIMIT_PEERS)

struct peer {
    uint64_t id;
    uint64_t life, stamp; /* the newest heard from it */
    int64_t heard_us;
    int64_t unanswered_us;      /* When the first frame since `heard_us` that expects a response was sent; 0: none. */
    int64_t warned_us;          /* about its wall clock; INT64_MIN: never */
    int64_t trips_us[2];        /* the shortest round trip of this window, and of the one before; 0: none */
    int64_t window_us;          /* when this one began */
    uint64_t asked;             /* the stamp of an unanswered frame that it answers at once; 0: none is in flight */
    int64_t full_us;            /* when it last reported a full disk; 0: never */
    uint64_t acked, acked_term; /* our last acknowledgement to it; term 0: none, or a refusal */
    int64_t repeated_us;        /* when we last sent it one that said the same as the one before */
    enum message_turn turn;     /* what it last said about its snapshot, */
    int64_t turn_us;            /* and when */
    uint64_t fit_life;          /* its life at the last look (replica_prefer.c) */
    uint32_t fit_looks;         /* how many looks in a row found it fit to lead */
};

/* Commands that end access never wait behind commands that grant it: on their way into the log they have their own
 * lane, with its own capacity. No order is promised between two commands that are under way at the same time. */
enum lane { LANE_ENDS, LANE_OTHERS, LANES };

/* A write's stages; each is a list.
 *
 *   DOUBTED: would change nothing according to the local store. A quorum read checks that the store is current.
 *      | \--so it is--> FINISHED
 *      v       dispatched                 applied
 *   UNSENT ---------------> SENT ---------------------> (done)
 *      ^                      |
 *      '----------------------'  lost: new leader, refused, no answer (only with a request key once it may be in a log)
 *   any --deadline, refusal, stop--> FINISHED --flush--> (done)
 *
 * UNSENT has two lists, one for each lane. */
enum write_stage { WRITE_DOUBTED, WRITE_UNSENT, WRITE_SENT = WRITE_UNSENT + LANES, WRITE_FINISHED, WRITE_STAGES };

struct write_list {
    struct replica_write *first, *last;
    uint32_t n;
};

struct writes {
    struct write_list lists[WRITE_STAGES];
    struct replica_write **buckets; /* by sequence */
    uint32_t n_buckets;             /* a power of two */
    uint32_t waiting[LANES];        /* not FINISHED */
    uint64_t next_sequence;
    int64_t due_us;              /* no deadline or resend before */
    uint64_t sent_to, sent_term; /* the leader to which the SENT writes went */
};

/* A read's stages.
 *
 *           asked (a READ frame, or a round here)     index known          applied
 *   NEW -----------------------------------> ASKED -----------> APPLYING ----------> FINISHED --> (done)
 *    ^                                         |
 *    '-----------------------------------------'  new leader, round lost */
enum read_stage { READ_NEW, READ_ASKED, READ_APPLYING, READ_FINISHED, READ_STAGES };

struct read_list {
    struct replica_read *first, *last;
    uint32_t n;
};

/* A follower's read request, which the leader answers as soon as a majority has confirmed its term. */
struct remote_read {
    uint64_t from, sequence;
};
#define REMOTE_READS_MAX 256u

struct reads {
    struct read_list lists[READ_STAGES];
    int64_t due_us;
    uint64_t next_round;
    int64_t asked_us; /* when the newest question was sent */
    /* The leader's round: one at a time; reads that arrive meanwhile wait for the next. */
    bool round_running;
    uint64_t round;
    uint64_t round_stamp; /* evidence of a majority at or after this stamp confirms it */
    uint64_t round_index;
    int64_t probed_us;
    struct remote_read remote[2][REMOTE_READS_MAX]; /* [0]: in the round; [1]: waiting for the next */
    uint32_t n_remote[2];
};

/* A command that came from another node. */
struct forwarded {
    struct forwarded *next;
    uint64_t node, sequence;
    uint32_t len;
    uint8_t bytes[];
};

struct forwarded_list {
    struct forwarded *first, *last;
    uint32_t n;
    size_t bytes;
};

struct batch {
    struct forwarded_list lanes[LANES];
    bool advancing;       /* an ADVANCE of this term is in the log, not applied yet */
    bool setting_time;    /* likewise SET_TIME or DOUBT_TIME */
    int64_t right_offset; /* of cluster time to our boot clock, by that SET_TIME */
};

/* What a node last reported about its memory; `until_us` 0: no report, or it has enough. */
struct shortage {
    uint64_t node, bytes_max;
    int64_t until_us;
    enum replica_memory memory;
};

/* Writes of the log that the disk has not finished. */
struct disk_watch {
    uint32_t unfinished;
    int64_t stalled_us; /* time since the disk finished a write, or got the first one */
    int64_t looked_us;
    int64_t retry_us; /* no attempt to hand over before */
};

struct prefer {
    int64_t looked_us;
    uint64_t commit; /* at that look */
    bool upgrading;
    int64_t tried_us, pause_us; /* the last attempt to hand over, and how long none follows; 0: there was none */
    int64_t tried_for_ms;       /* `set_ms` of the preference at that attempt */
    /* The last leader that asked this node to take over; `giver` 0: none, or it doesn't matter any more. */
    uint64_t giver, giver_life;
    int64_t given_us, given_ms; /* boot time, cluster time */
};

struct backup {
    struct replica_backup *owner; /* the reader, which may still be waiting; NULL: none */
    enum { BACKUP_IDLE, BACKUP_SAVING, BACKUP_OPEN, BACKUP_ENDING } state;
};

/* The nodes named by a node that knows a newer configuration than ours, or by the operator. */
struct naming {
    uint64_t by;
    uint64_t index; /* of that configuration */
    uint64_t ids[LIMIT_PEERS];
    uint32_t n;
};

/* Lease frames to ourselves. */
struct loopback {
    struct outbox frames;
    uint64_t term; /* in which all of them were sent */
};

struct replica {
    struct replica_options options;
    struct replica_io io;
    struct replica_observer observer;
    void *arg;
    struct consensus *core;
    struct store *store;
    struct cluster_clock clock;
    struct evidence evidence;
    struct sender sender;
    bool loading; /* a LOAD is under way: one at a time, since the log's syncs wait behind it */
    struct outbox outbox;
    struct peer peers[PEERS_MAX];
    uint32_t n_peers;
    int64_t measured_us; /* when round trips were last measured; 0: never */
    int64_t awake_us;    /* this process has run without a pause since then */
    uint64_t life, stamp;
    int64_t stamp_ahead_us; /* how far a stamp of ours has ever been ahead of the clock */
    struct replica_time now;

    bool started, stopped, low_on_space;
    struct lapse_error why_stopped;

    /* As last told to the observer. */
    enum replica_state state;
    uint64_t leader, term;
    uint64_t elections;
    int64_t disk_us;            /* the slowest of the latest writes to the log */
    int64_t round_trip_us;      /* to the furthest voter; 0: not known */
    bool election_is_estimated; /* from the disk's time, the round trips and the voters as they are now */
    struct disk_watch disk;
    struct {
        uint32_t members; /* Bit i is set if the member at position i does not respond to the leader. */
        uint64_t term;    /* The term of that leader. */
    } silent;
    int64_t space_retry_us; /* no attempt to hand over for a full disk before */
    struct prefer prefer;

    /* The leader's start: its own term's first entry must be applied before it reads or expires anything. */
    uint64_t term_entry; /* index; 0: not submitted yet */
    int64_t leading_since_us;

    uint64_t applied;
    struct blob *configuration; /* the newest one applied */
    uint64_t configuration_index;
    struct naming joined, namings[LIMIT_PEERS]; /* by the operator, by other nodes */
    bool more_to_apply;

    struct writes writes;
    struct reads reads;
    struct batch batch;
    struct throttle throttle;
    struct loopback loopback;
    struct shortage shortages[LIMIT_PEERS];

    bool taking;              /* SAVE, then COMMIT */
    struct storage_job *held; /* the COMMIT, while observer.may_drop says no; NULL: none */
    uint64_t held_revision;   /* of the view that was saved last */
    struct store_view *view;  /* being written, as a snapshot or as a backup */
    struct backup backup;
    uint64_t state_bytes; /* that the store held at the last snapshot of our own */
    int64_t snapshot_retry_us;
    enum message_turn turn; /* as the other nodes were last told */
    int64_t turn_since_us, turn_told_us;
    uint64_t snapshots_taken, snapshots_installed;
    struct transfer_send sending;
    struct transfer_receive receiving;

    bool is_first_life;      /* this process started from the state that `lapsed init` or `join` left */
    int64_t doubt_warned_us; /* about wall clocks after a cold start; 0: never */

    uint64_t promoting; /* the spare that is catching up to become a voter; 0: none */
};

/* --- replica.c --- */
/* Returns the deadline of a write or a read that begins now: at most LIMIT_MAJORITY_MS away. */
int64_t replica_deadline_us(const struct replica *replica, int64_t timeout_ms);
/* Stops permanently: tells the driver once, and ends waiting operations at the next flush. */
void replica_stop(struct replica *replica, const struct lapse_error *error);
/* Stops unless `result` is OK; returns whether it was. */
bool replica_survived(struct replica *replica, lapse_result result, const struct lapse_error *error);
void replica_warn(struct replica *replica, const struct lapse_error *error);
/* Notices what a step changed: state, leader, term. After every call into consensus. */
void replica_watch(struct replica *replica);
int64_t replica_now_ms(const struct replica *replica); /* boot time, for consensus */

/* --- replica_welcome.c --- */
/* The configuration at `index` is applied: takes a reference. */
void replica_set_configuration(struct replica *replica, struct blob *configuration, uint64_t index);

/* --- replica_link.c --- */
extern const struct consensus_effects replica_effects;
void replica_send(struct replica *replica, uint64_t to, struct message *message);
uint64_t replica_next_stamp(struct replica *replica);
/* Returns a time on our boot clock that had surely passed when the sender sent this frame; 0: not known. */
int64_t replica_echo_us(const struct replica *replica, const struct message_envelope *envelope);
void replica_observe(struct replica *replica, uint64_t from, const struct message *message);
void replica_pump(struct replica *replica, uint64_t to);
/* Sends a follower the entries that were read from disk for it. */
void replica_loaded(struct replica *replica, const struct storage_job *job);
void replica_announce_commit(struct replica *replica);
/* A round trip to `id`, in microseconds: the shortest recent one, at most a second; 0: not known. */
int64_t replica_round_trip_us(const struct replica *replica, uint64_t id);
/* Measures the round trip to all members from time to time. */
void replica_measure(struct replica *replica);

/* --- replica_silence.c --- */
/* On the leader, determines the silent members and announces a change. */
void replica_silence_update(struct replica *replica);

/* --- replica_log.c; what takes a `void *replica` is called by consensus, which knows no `struct replica` --- */
void replica_persist_vote(void *replica, uint64_t term, uint64_t voted_for);
void replica_persist_entries(void *replica, uint64_t index);
struct storage_job *replica_job(enum storage_job_type type);
/* A copy with references of its own. */
struct snapshot_meta replica_meta_copy(const struct snapshot_meta *meta);
void replica_meta_free(struct snapshot_meta *meta);
/* Leaves applied entries to the disk, except for the newest. */
void replica_unload(struct replica *replica);
void replica_log_done(struct replica *replica, struct storage_job *job);

/* --- replica_disk.c --- */
bool replica_disk_hangs(const struct replica *replica);
/* Called with every flush: a leader whose disk hangs hands over. */
void replica_disk_look(struct replica *replica);

/* --- replica_apply.c --- */
/* Applies what is committed, a slice at a time. */
void replica_apply(struct replica *replica);
/* INVALID_ARGUMENT: this program can't read the entry that a leader wants to have at `index`. */
lapse_result replica_can_apply(const struct replica *replica, uint64_t index, const struct message_entry *entry,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* --- replica_batch.c --- */
void replica_batch_forwarded(struct replica *replica, uint64_t from, const struct message *message);
void replica_batch_flush(struct replica *replica);
void replica_batch_clear(struct replica *replica);
void replica_batch_submit(struct replica *replica, struct log_entry *entries, uint32_t n);
/* A command of the cluster itself. */
void replica_batch_add_own(struct entry_writer *writer, const struct command *command, uint64_t sequence);
int64_t replica_batch_due_us(const struct replica *replica);
enum lane replica_lane_of(const struct replica *replica, const struct command *command);
/* RESOURCE_EXHAUSTED for commands that create access while the disk or a voter's memory is low. */
lapse_result replica_admits(const struct replica *replica, struct slice command,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* --- replica_clock.c --- */
/* Reads the clocks; called on each call from the driver. */
void replica_clock_read(struct replica *replica);
/* Our wall clock as we report it to others; 0: it may not be synchronized yet. */
int64_t replica_wall_ms(const struct replica *replica);
/* Whether the cluster time that another node reports is plausible. Cluster time never goes back, so a false value would
 * be permanent. */
bool replica_clock_believes(const struct replica *replica, int64_t time_ms);
#define REPLICA_TIME_IMPOSSIBLE "it says that cluster time is more than a year ahead of this node's clock"
/* For a leader: whether cluster time is established, and if it is in doubt, the store says so, too. */
bool replica_knows_time(const struct replica *replica);
/* Called with every flush of a leader. While cluster time is in doubt, it keeps checking the wall clocks. */
void replica_clock_look(struct replica *replica);
/* A SET_TIME or DOUBT_TIME was applied; `by_us`: the cluster itself issued it. */
void replica_clock_set(struct replica *replica, bool by_us);
int64_t replica_clock_due_us(const struct replica *replica);
/* Checks that a caller may set the time to `time_ms`: only on the leader, and at most a day away from the nodes' wall
 * clocks. A cluster whose time is far off can't be corrected, since cluster time never goes backwards. */
lapse_result replica_clock_admits(const struct replica *replica, int64_t time_ms,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* --- replica_write.c --- */
void replica_writes_init(struct replica *replica);
void replica_writes_free(struct replica *replica);
/* Returns the next write to send; NULL if none is waiting. */
struct replica_write *replica_write_unsent(const struct replica *replica);
/* Queues sent writes again, or ends them, since they may have been lost. */
void replica_writes_lost(struct replica *replica);
void replica_writes_leader_changed(struct replica *replica);
/* Aborts the writes that had to happen under our leadership or not at all. */
void replica_writes_abort_leader_only(struct replica *replica);
void replica_write_refused(struct replica *replica, uint64_t from, const struct message *message);
void replica_write_applied(struct replica *replica, uint64_t sequence, const struct store_outcome *outcome);
void replica_write_sent(struct replica *replica, struct replica_write *write);
void replica_writes_forward(struct replica *replica);
void replica_writes_expire(struct replica *replica);
void replica_writes_end(struct replica *replica, const char *why);
/* Calls `done` of those that are finished. */
void replica_writes_finish(struct replica *replica);
int64_t replica_writes_due_us(const struct replica *replica);

/* --- replica_read.c --- */
void replica_reads_leader_changed(struct replica *replica);
void replica_reads_asked(struct replica *replica, uint64_t from, const struct message *message);
void replica_reads_answered(struct replica *replica, uint64_t from, const struct message *message);
void replica_reads_flush(struct replica *replica);
void replica_reads_expire(struct replica *replica);
void replica_reads_stop(struct replica *replica);
void replica_reads_finish(struct replica *replica);
int64_t replica_reads_due_us(const struct replica *replica);

/* --- replica_lease.c --- */
void replica_lease_received(struct replica *replica, uint64_t from, const struct message *message);
void replica_lease_flush(struct replica *replica);

/* --- replica_memory.c --- */
void replica_shortage_received(struct replica *replica, uint64_t from, const struct message *message);
/* Checks a command that creates access. */
lapse_result replica_memory_admits(const struct replica *replica, const struct command *command,
                                   struct lapse_error *error) LAPSE_MUST_USE;

/* --- replica_space.c --- */
/* RESOURCE_EXHAUSTED: commands that create access have to wait. */
lapse_result replica_space_admits(const struct replica *replica, struct lapse_error *error) LAPSE_MUST_USE;
/* Called with every flush: a leader whose disk is full hands over. */
void replica_space_look(struct replica *replica);
/* Whether the disk of this node was full not long ago, so that it isn't handed leadership. */
bool replica_space_was_full(const struct replica *replica, const struct peer *peer);

/* --- replica_prefer.c --- */
/* A leader has asked this node to take over. */
void replica_prefer_given(struct replica *replica, uint64_t from, const struct message *message);
/* Called with every flush: a leader hands over to a better node. */
void replica_prefer_look(struct replica *replica);
/* For a leader: the best of the other preferred nodes that is fit to lead; 0: none. */
uint64_t replica_prefer_successor(const struct replica *replica);

/* --- replica_backup.c --- */
/* Begins the waiting backup, if it can. */
void replica_backup_flush(struct replica *replica);
void replica_backup_done(struct replica *replica, struct storage_job *job);

/* --- replica_snapshot.c --- */
/* Returns the metadata for the current state, with its own reference. */
struct snapshot_meta replica_snapshot_meta(const struct replica *replica);
void replica_snapshot_maybe_take(struct replica *replica);
void replica_snapshot_turn_received(struct replica *replica, uint64_t from, const struct message *message);
void replica_snapshot_saved(struct replica *replica, struct storage_job *job);
void replica_snapshot_committed(struct replica *replica, struct storage_job *job);
/* A snapshot from the leader is arriving: abandons ours if it is still held back. */
void replica_snapshot_give_way(struct replica *replica);
/* Replaces our store with a restored one. */
void replica_swap_store(struct replica *replica, struct store *store, const struct snapshot_meta *meta);

/* --- transfer_send.c, transfer_receive.c --- */
void replica_sending_want(void *replica, uint64_t to);
void replica_sending_ack(struct replica *replica, uint64_t from, const struct message *message);
void replica_sending_read(struct replica *replica, struct storage_job *job);
void replica_sending_tick(struct replica *replica);
void replica_sending_abort(struct replica *replica);
int64_t replica_sending_due_us(const struct replica *replica);
lapse_result replica_receiving_chunk(struct replica *replica, uint64_t from, const struct message *message,
                                     struct lapse_error *error) LAPSE_MUST_USE;
void replica_receiving_done(struct replica *replica, struct storage_job *job);
void replica_receiving_installed(struct replica *replica, struct storage_job *job);
bool replica_receiving_busy(const struct replica *replica);
void replica_receiving_free(struct replica *replica);
void replica_receiving_tick(struct replica *replica);

/* --- replica_members.c --- */
void replica_members_changed(void *replica);
void replica_members_tick(struct replica *replica);

#endif
