/* Private declarations shared by the audit*.c files.
 *
 *   audit.c          the handle: queue, status, jobs, startup and shutdown
 *   audit_write.c    the writer thread: its loop, batches, gaps, full disks
 *   audit_gaps.c     the writer's state: the newest record, and the missing ones
 *   audit_verify.c   the writer verifies recent records at startup, and scrubs all records continuously
 *   audit_salvage.c  the writer replaces a damaged segment with its intact records and gaps
 *   audit_refill.c   the writer fills gaps from files that were moved aside
 *   audit_records.c  both threads check each record that they read
 *   audit_segments.c the writer closes full segments and removes expired ones
 *   audit_fetch.c    the writer fetches missing records from other nodes and verifies them
 *   audit_heads.c    every 5 s, the writer signs and sends its head; it also compares those of other nodes
 *   audit_read.c     the reader thread runs jobs as they become runnable
 *   audit_query.c, audit_evidence.c, audit_response.c   the jobs themselves
 *   db/, audit_frame.c, audit_sign.c   files, frames, keys
 */
#ifndef LAPSE_NODE_AUDIT_AUDIT_INTERNAL_H
#define LAPSE_NODE_AUDIT_AUDIT_INTERNAL_H

#include <pthread.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/turns.h"
#include "node/audit/audit.h"
#include "node/audit/db/audit_db.h"
#include "node/audit/audit_frame.h"
#include "node/audit/audit_sign.h"
#include "node/audit/limits.h"

/* One item that the core queues for the writer: an event or, if `event` is empty, only the hash chain's current
 * position. */
struct audit_item {
    STAILQ_ENTRY(audit_item) entry;
    struct audit_position log_position;
    struct chain_head before; /* Hash of the previous event. */
    struct blob *holder;      /* The blob that contains `event`, or NULL without an event. */
    struct slice event;
};
STAILQ_HEAD(audit_items, audit_item);

/* A frame from a peer. */
struct audit_inbox_frame {
    STAILQ_ENTRY(audit_inbox_frame) entry;
    uint64_t from;
    uint32_t len;
    uint8_t bytes[];
};
struct audit_inbox {
    STAILQ_HEAD(, audit_inbox_frame) frames;
    uint32_t n;
};

/* Tracks the stored records. Every revision from `oldest` to `newest` is either in the database or in a gap. */
struct audit_gaps {
    uint64_t oldest; /* Revision of the oldest retained record. */
    uint64_t newest;
    struct chain_head head; /* Hash of `newest`. */
    struct audit_gap gaps[LIMIT_AUDIT_GAPS];
    uint32_t n_gaps;
    /* Set only in the reader's copy. */
    bool is_checked; /* No verification is pending that could find further gaps. */
    uint64_t epoch;
    const struct audit_loss *loss;
};
/* Returns the revision up to which no record is missing. */
static inline uint64_t audit_gaps_complete_revision(const struct audit_gaps *tracker)
{
    return tracker->n_gaps > 0 ? tracker->gaps[0].first - 1 : tracker->newest;
}
/* Returns whether any record from `first` to `last` is in a gap. Records that are not written yet do not count. */
bool audit_gaps_overlap(const struct audit_gaps *tracker, uint64_t first, uint64_t last);
/* Returns the gap whose last revision is `revision`, or NULL. */
const struct audit_gap *audit_gaps_find_end(const struct audit_gaps *tracker, uint64_t revision);

/* audit_gaps.c. These functions run on the writer thread and, except for audit_gaps_load, inside a transaction. They
 * return the database's errors, and DATA_LOSS if the stored records contradict the core's events. */
lapse_result audit_gaps_load(struct audit_db *db, struct audit_gaps *tracker, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_gaps_take(struct audit_gaps *tracker, struct audit_db *db, const struct audit_item *item,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Shortens gap `i` so that it ends at `last`, whose hash is `head`. Removes the gap if it becomes empty. */
void audit_gaps_shrink(struct audit_gaps *tracker, uint32_t i, uint64_t last, const struct chain_head *head);
/* Returns whether both trackers have the same gaps. */
bool audit_gaps_equal(const struct audit_gaps *a, const struct audit_gaps *b);

/* audit_records.c. These functions return DATA_LOSS for a missing or damaged record, and set db->damage. */

/* Returns the first revision from `revision` on that is in no gap. It may be later than the newest record. */
uint64_t audit_next_stored(const struct audit_gaps *tracker, uint64_t revision);
/* Returns whether the database must have the record. */
bool audit_is_stored(const struct audit_gaps *tracker, uint64_t revision);
lapse_result audit_fail_missing(struct audit_db *db, uint64_t revision, struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the unchecked hash of a stored record, of a gap's last record, or of the last record that retention deleted. */
lapse_result audit_find_hash(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision,
                             struct chain_head *head, struct lapse_error *error) LAPSE_MUST_USE;
/* If `revision` is the last of a closed segment, checks that the segment and the catalog have the same hash for it. */
lapse_result audit_check_closing_hash(struct audit_db *db, uint64_t revision, struct lapse_error *error) LAPSE_MUST_USE;
/* These two functions check a record against its predecessor's hash, which audit_check_record looks up. */
lapse_result audit_check_link(struct audit_db *db, const struct chain_head *before, const struct audit_record *record,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_check_record(struct audit_db *db, const struct audit_gaps *tracker,
                                const struct audit_record *record, struct lapse_error *error) LAPSE_MUST_USE;
/* These two functions read and check a record. The event is valid until the next use of `db`. */
lapse_result audit_read_record(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision,
                               struct audit_record *record, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_read_time(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision, int64_t *time_ms,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Each depth includes the checks of the previous one. */
enum audit_verify_depth {
    AUDIT_VERIFY_FILES,   /* Each segment's file must exist. */
    AUDIT_VERIFY_RECENT,  /* The open and the recently closed segments are read. */
    AUDIT_VERIFY_RECORDS, /* All segments are read. */
    AUDIT_VERIFY_PAGES    /* SQLite checks the structure of each file. */
};

struct audit_verify_progress {
    enum audit_verify_depth depth;
    /* The range of revisions that remain to be verified. The verification is complete when next > end. */
    uint64_t next, end;
    struct audit_index_sums sums; /* Covers the verified records since the last gap or the start of the segment. */
};

#define AUDIT_SCRUB_US (1000ll * 1000)
struct audit_scrub {
    int64_t next_us;  /* Time of the next step. */
    uint64_t n_steps; /* Steps since the last pass through the records. */
    struct audit_verify_progress files, records;
};
/* The value of audit.suspect if no segment is suspect, but the catalog is. */
#define AUDIT_SUSPECT_CATALOG UINT64_MAX

struct audit_fetch {
    uint64_t sequence; /* Identifies the pending request. 0 if there is none. */
    uint64_t peer;
    uint64_t first, last;
    int64_t until_us;     /* Timeout of the pending request, or end of the pause before the next one. */
    uint32_t next_peer;   /* Selects the next peer, round-robin. */
    uint32_t failures;    /* Consecutive failures. */
    uint32_t n_skipped;   /* Number of gaps, from the newest, that no peer could fill in this pass. */
    int64_t requested_us; /* Time at which the pending request was sent. */
    int64_t timeout_us;   /* Timeout of the next request, if that exceeds the minimum. */
    /* Number of consecutive peers that have responded that they no longer retain the requested records. */
    uint32_t n_forgotten;
};

struct audit_segments {
    uint64_t first;     /* First revision of the oldest open segment, or 0 if it must be looked up. */
    bool has_more_work; /* The last step left work, so the writer must not sleep before the next step. */
    int64_t keep_us;    /* When to check for expired segments next. */
    uint64_t keep_from; /* The value of audit.keep_from at the last such check. */
    int64_t close_us;   /* Earliest retry of closing a file that another program has open. */
    int64_t summary_us; /* When to store the next missing summary, or INT64_MAX if none is missing. */
};

/* The rate of new records, sampled once a second. */
struct audit_pace {
    int64_t sample_us; /* When to sample next, or 0 before the first sample. */
    uint64_t newest;
    bool is_quick;
};

struct audit_heads {
    int64_t next_us;       /* When to sign next. */
    uint64_t signed_until; /* Revision of the newest signed head. */
};

/* Private to the writer thread. */
struct audit_writer {
    struct audit_db *db; /* NULL until it could be opened. */
    struct audit_gaps tracker;
    /* The position in the hash chain of the last item from the core that was written. */
    struct audit_position core_position;
    struct audit_items batch; /* Items taken from the queue but not written yet. */
    struct audit_verify_progress verify;
    int64_t verify_retry_us; /* Earliest retry after a failed verification or repair. */
    struct audit_scrub scrub;
    int64_t quarantine_ms; /* The TIME in the last FILE.bad-TIME. It increases, so that no such file is overwritten. */
    bool should_refill;    /* The files that were moved aside are due to be searched for missing records. */
    struct audit_fetch fetch;
    struct audit_heads heads;
    struct audit_segments segments;
    struct audit_pace pace;
    int64_t retry_us;   /* Earliest retry after a disk failure. */
    int64_t written_us; /* Start of the last transaction with records from the core, or 0. */
    int64_t space_us;   /* When to check free space next. */
    bool reserve_there;
    bool is_failure_logged; /* The current disk failure has been logged. */
    uint64_t peers[LIMIT_PEERS];
    uint32_t n_peers;
    struct audit_loss loss;
    struct audit_loss saved_loss; /* The ranges that the catalog lists. */
};

/* The condition for which a sleeping writer waits. */
enum audit_sleep {
    AUDIT_AWAKE = 0,
    AUDIT_IDLE,     /* The writer waits for any work. */
    AUDIT_GATHERING /* The writer waits for a full batch of records, or for a job that needs the queued records. */
};
/* A transaction writes a whole page for each index, which costs as much as hundreds of records. Records that arrive
 * right after a transaction are therefore batched for AUDIT_GATHER_US, unless they reach AUDIT_GATHER_BYTES or a job or
 * the Raft log waits for them. A webhook or a Tail stream waits for every new record, so it only shortens that time to
 * AUDIT_TAIL_GATHER_US. */
#define AUDIT_GATHER_US (250ll * 1000)
#define AUDIT_TAIL_GATHER_US (20ll * 1000)
#define AUDIT_GATHER_BYTES (512u * 1024)

#define AUDIT_SPARE 8192u

struct audit {
    char dir[512];
    char cluster[LIMIT_CLUSTER + 1];
    uint64_t node_id, reserve_bytes;
    int64_t gather_us, tail_gather_us, scrub_us;
    uint64_t segment_records;
    _Atomic(int64_t) keep_ms;
    _Atomic(uint64_t) keep_bytes, keep_from;
    struct audit_handler handler;
    void *handler_arg;
    struct audit_key *key;

    /* Private to the core loop. */
    struct audit_items outgoing;
    struct audit_items spare; /* At most AUDIT_SPARE items for reuse. */
    uint32_t n_spare;
    struct audit_position last; /* The last position that the core reported. */
    bool dropped;               /* Events were dropped since the last queued item. */

    /* Private to the reader: a cache of heads with valid signatures. An unused cache entry is all zeros, and so matches
     * no head that is checked. */
    struct audit_claim verified[64];

    pthread_mutex_t lock;       /* Protects the following members. */
    pthread_cond_t work;        /* Wakes the writer. */
    pthread_cond_t reader_work; /* Wakes the reader. */
    struct audit_items queue;
    struct audit_items written; /* Items returned to the core for reuse. */
    struct audit_inbox for_writer, for_reader;
    TAILQ_HEAD(, audit_job) jobs;
    uint32_t n_jobs;
    /* Owners that are equal modulo the length of this table have one share together. */
    struct audit_share {
        uint32_t n_jobs;
        int64_t ready_us; /* The end of the owner's last job, plus its duration. Only the reader uses it. */
    } shares[1024];
    uint32_t last_owner;        /* Owner of the latest job that was not exempt. */
    int64_t contended_until_us; /* Until this time, the reader counts as having several owners. */
    /* The reader's copy of the gap tracker. It covers only committed records that the core has reported since this
     * process started. Its `head` need not be the hash of its `newest`. */
    struct audit_gaps published;
    bool is_verified; /* The database is open, and no verification is pending. */
    struct audit_loss loss;
    struct blob *head;
    uint64_t peers[LIMIT_PEERS];
    uint32_t n_peers;
    enum audit_sleep writer_sleeps;
    bool closing;

    /* Protects `reading`. The reader holds this lock while it runs a job, and the writer holds it while it renames or
     * closes a file. */
    pthread_mutex_t file;
    struct audit_db *reading;
    _Atomic(bool) reader_stops; /* The writer is waiting for `file`. */

    _Atomic(uint64_t) queued_bytes, processed;
    _Atomic(uint64_t) durable, durable_wanted;
    _Atomic(uint64_t) whole, newest, head_revision;
    _Atomic(uint64_t) gaps_total, corrupt, disputes, rollbacks, iterations;
    _Atomic(bool) is_replay_over;
    _Atomic(int64_t) time_ms;
    /* A revision in a segment that the reader or the scrub found damaged, or 0. */
    _Atomic(uint64_t) suspect;
    _Atomic(bool) gives_back; /* `written` is not empty. */
    _Atomic(bool) full;
    _Atomic(bool) stuck; /* The last transaction failed, or the writer is stalled. */

    struct audit_writer writer;
    pthread_t write_thread, read_thread;
};

/* Returns the size that an item counts for in the queue. */
static inline uint64_t audit_item_bytes(const struct audit_item *item)
{
    return sizeof *item + item->event.len;
}
struct audit_inbox_frame *audit_inbox_take(struct audit_inbox *inbox);

/* Returns the revision that the database must have reached before the job can run. */
uint64_t audit_job_needed_revision(const struct audit_job *job);

void *audit_write_main(void *arg);
void *audit_read_main(void *arg);

/* Rolls back a failed transaction, on the writer thread. Damaged data is set aside and fetched again. On a full disk,
 * the file audit.reserve is shrunk to free space. Any other failure is retried after a delay. */
void audit_write_failed(struct audit *audit, const struct lapse_error *cause);
/* Puts the last chain position that the core reported at the front of the batch, so that the records up to that
 * position become a gap if they are not in the database. */
void audit_requeue_position(struct audit *audit);
/* Copies the gap tracker for the reader thread. Call it after a change of the tracker was committed. */
void audit_publish(struct audit *audit);
/* Commits the added records, and then the gaps in `tracker`. */
lapse_result audit_commit(struct audit *audit, const struct audit_gaps *tracker, bool durable,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Between audit_stop_reader and audit_resume_reader, the reader has no file open. audit_stop_reader returns false if
 * the reader is busy. If records are removed, call audit_publish before audit_resume_reader. */
bool audit_stop_reader(struct audit *audit);
void audit_resume_reader(struct audit *audit);
/* On a full disk, audit_lend_reserve frees the rest of the file audit.reserve, and audit_reclaim_reserve takes back as
 * much of it as possible. Otherwise they do nothing. */
void audit_lend_reserve(const struct audit *audit);
void audit_reclaim_reserve(const struct audit *audit);
void audit_segments_step(struct audit *audit, int64_t now_us);
/* Returns whether a full segment waits to be covered by a signed head. */
bool audit_segments_want_head(const struct audit_writer *writer);
/* Starts the verification and the scrub of a database that was just opened. */
void audit_verify_begin(struct audit_writer *writer);
bool audit_verify_is_over(const struct audit_verify_progress *verify);
/* Returns whether audit_verify_step has no immediate work. */
bool audit_verify_is_idle(const struct audit *audit);
void audit_verify_step(struct audit *audit, int64_t now_us);
/* Repairs the damage that `cause` describes and db->damage locates. On success, the database is closed, so that the
 * writer opens and verifies it again. It can also be closed after a failure. */
lapse_result audit_repair(struct audit *audit, const struct lapse_error *cause,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Replaces the segment that db->damage locates, and renames the old file to FILE.bad-`stamp`. The reader must be
 * stopped. Returns DATA_LOSS if the catalog is damaged. */
lapse_result audit_salvage(struct audit_db *db, int64_t stamp, struct lapse_error *error) LAPSE_MUST_USE;
void audit_refill_step(struct audit *audit, int64_t now_us);
/* Adopts and publishes a committed tracker in which a gap was shortened. */
void audit_adopt_filled(struct audit *audit, const struct audit_gaps *tracker);
void audit_fetch_step(struct audit *audit, int64_t now_us);
void audit_fetch_handle_response(struct audit *audit, uint64_t from, const struct audit_frame_records *frame,
                                 int64_t now_us);
void audit_heads_step(struct audit *audit, int64_t now_us);
void audit_heads_receive(struct audit *audit, uint64_t from, struct slice head);

/* Maximum size of a signed head, which is 300 bytes plus the cluster's name. */
#define AUDIT_HEAD_BYTES_MAX 1024u
/* A chunk of a streamed response ends once it exceeds this size, which bounds the memory that a slow client can
 * hold. */
#define AUDIT_PIECE_BYTES (64u * 1024)
/* The following functions run on the reader thread. `tracker` is the state that was published when the job started. */
lapse_result audit_serve_range(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                               uint64_t from, const struct audit_frame_range *requested_range) LAPSE_MUST_USE;
lapse_result audit_query_run(struct audit_db *db, const struct audit_gaps *tracker,
                             struct audit_job *job) LAPSE_MUST_USE;
/* Sets `*owns` to whether the grant in the job's filter belongs to the job's viewer. It is true if the job has no
 * viewer. */
lapse_result audit_owns_grant(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job,
                              bool *owns) LAPSE_MUST_USE;
/* Finds the revision at which the grant in the job's filter was requested, or 0 if the database lacks that record. */
lapse_result audit_find_request(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job,
                                uint64_t *revision) LAPSE_MUST_USE;
/* Fails the job if this node lacks a record from `first` to `last`: with DATA_LOSS if all members lack it, and
 * otherwise with UNAVAILABLE. */
lapse_result audit_require_records(const struct audit_gaps *tracker, uint64_t first, uint64_t last,
                                   struct audit_job *job) LAPSE_MUST_USE;
/* Fails with OUT_OF_RANGE, because the requested records precede the oldest one retained. */
lapse_result audit_fail_not_retained(const struct audit_gaps *tracker, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the first record at or after `time_ms`. If there is none, `*revision` is the newest plus one. */
lapse_result audit_find_time(struct audit_db *db, int64_t time_ms, const struct audit_gaps *tracker, uint64_t *revision,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the last revision whose record may be earlier than `time_ms`. It can be in a gap. */
lapse_result audit_find_last_before(struct audit_db *db, int64_t time_ms, const struct audit_gaps *tracker,
                                    uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_tail_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job) LAPSE_MUST_USE;
lapse_result audit_evidence_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                                struct audit_job *job) LAPSE_MUST_USE;
/* Accepts NULL. */
void audit_evidence_free(struct audit_evidence *evidence);
lapse_result audit_head_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job) LAPSE_MUST_USE;
lapse_result audit_check_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                             struct audit_job *job) LAPSE_MUST_USE;
/* Appends a newly signed head of `revision`. Returns UNAVAILABLE if its hash is not known. */
lapse_result audit_sign_at(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                           uint64_t revision, struct buf *out, struct lapse_error *error) LAPSE_MUST_USE;
/* Appends a record to a list of lapse.v1.TailResponse. */
lapse_result audit_put_record(const struct audit_record *record, struct buf *out) LAPSE_MUST_USE;
/* Appends a newly signed head of `revision` to the job's response. */
lapse_result audit_put_head_of(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                               uint64_t revision, struct audit_job *job) LAPSE_MUST_USE;

static inline struct audit_share *audit_share_of(struct audit *audit, const struct audit_job *job)
{
    return &audit->shares[job->owner % ARRAY_LEN(audit->shares)];
}

#endif
