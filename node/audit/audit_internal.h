/* The inside of the audit, shared by the audit*.c files only.
 *
 *   audit.c          the handle: queue, status, questions, start and end
 *   audit_write.c    the writer thread: its loop, batches, gaps, full disks
 *   audit_gaps.c     what the writer knows: where the records end, what is missing
 *   audit_verify.c   the writer, bit by bit: is everything that was there at the start still what was hashed?
 *   audit_segments.c the writer: closes full segments, removes those that are not kept any more
 *   audit_fetch.c    the writer, missing records: asks other nodes, verifies, adds
 *   audit_heads.c    the writer, every 5 s: signs its head, tells it, and compares what others tell
 *   audit_read.c     the reader thread: questions, in the order in which they can be answered
 *   audit_query.c, audit_evidence.c, audit_answer.c   what it answers
 *   db/, audit_frame.c, audit_sign.c   files, frames, keys */
#ifndef LAPSE_NODE_AUDIT_AUDIT_INTERNAL_H
#define LAPSE_NODE_AUDIT_AUDIT_INTERNAL_H

#include <pthread.h>
#include <sys/queue.h>

#include "node/audit/audit.h"
#include "node/audit/db/audit_db.h"
#include "node/audit/audit_frame.h"
#include "node/audit/audit_sign.h"
#include "node/audit/limits.h"

/* One thing that the core has told: an event, or (without bytes) where the chain stands now. */
struct audit_item {
    STAILQ_ENTRY(audit_item) entry;
    struct audit_place place;
    struct chain_head before; /* of the event's predecessor */
    struct blob *holder;      /* what `event` lies in; NULL: no event */
    struct slice event;
};
STAILQ_HEAD(audit_items, audit_item);

/* A frame of a peer. */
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

/* Where the records are: everything from `oldest` to `newest` is in the database or in a gap. */
struct audit_gaps {
    uint64_t oldest; /* records before it are not kept any more */
    uint64_t newest;
    struct chain_head head; /* of `newest` */
    struct audit_gap gaps[LIMIT_AUDIT_GAPS];
    uint32_t n_gaps;
};
/* Returns the revision up to which no record is missing. */
static inline uint64_t audit_gaps_whole(const struct audit_gaps *tracker)
{
    return tracker->n_gaps > 0 ? tracker->gaps[0].first - 1 : tracker->newest;
}
/* Whether some record from `first` to `last` is in a gap. Records that are not written yet don't count. */
bool audit_gaps_lacks(const struct audit_gaps *tracker, uint64_t first, uint64_t last);

/* audit_gaps.c; on the writer thread, inside a transaction, except for audit_gaps_load. Errors are the database's;
 * DATA_LOSS: the stored records and the core's events contradict each other. */
lapse_result audit_gaps_load(struct audit_db *db, struct audit_gaps *tracker, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_gaps_take(struct audit_gaps *tracker, struct audit_db *db, const struct audit_item *item,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Gap `i` has become [first, last], whose last hash is `head`; last < first: it is closed. */
void audit_gaps_shrink(struct audit_gaps *tracker, uint32_t i, uint64_t last, const struct chain_head *head);
/* Whether both have the same gaps. */
bool audit_gaps_equal(const struct audit_gaps *a, const struct audit_gaps *b);

struct audit_verify {
    uint64_t next, end; /* records from `next` to `end` are to be looked at; next > end: done */
    uint64_t suspect;   /* the segment whose indexes are looked at, too; 0: none */
    bool anchored;      /* `head` is next - 1's; otherwise the next record's own hash is taken as it is */
    struct chain_head head;
};

struct audit_fetch {
    uint64_t sequence; /* of the question that waits; 0: none does */
    uint64_t peer;
    uint64_t first, last;
    int64_t until_us;     /* until then we wait for the answer, or ask nobody */
    uint32_t turn;        /* which peer's turn it is */
    uint32_t failures;    /* in a row */
    uint32_t n_forgotten; /* how many peers in a row no longer keep such old records */
};

struct audit_segments {
    uint64_t first;   /* of the oldest that is not closed; 0: look for it */
    bool goes_on;     /* there may be more to do at once */
    int64_t keep_us;  /* when to look for segments that are too old */
    int64_t close_us; /* another program has the file open: don't close it before then */
};

/* How quickly records come, looked at once a second. */
struct audit_pace {
    int64_t look_us; /* when to look again; 0: not looked yet */
    uint64_t newest;
    bool is_quick;
};

struct audit_heads {
    int64_t next_us;       /* when to sign again */
    uint64_t signed_until; /* revision of the newest */
};

/* The writer thread's own. */
struct audit_writer {
    struct audit_db *db; /* NULL: it could not be opened yet */
    struct audit_gaps tracker;
    struct audit_place told;  /* the core's position, as far as the writer has taken its items */
    struct audit_items batch; /* taken from the queue, not written yet */
    struct audit_verify verify;
    struct audit_fetch fetch;
    struct audit_heads heads;
    struct audit_segments segments;
    struct audit_pace pace;
    int64_t retry_us;  /* the disk failed: don't retry before then */
    int64_t gather_us; /* records gather until then */
    int64_t space_us;  /* when to look at free space next */
    bool reserve_there;
    bool complained; /* about the disk, since it last worked */
    uint64_t peers[LIMIT_PEERS];
    uint32_t n_peers;
};

/* What a writer that sleeps waits for. */
enum audit_sleep {
    AUDIT_AWAKE = 0,
    AUDIT_IDLE,     /* anything */
    AUDIT_GATHERING /* enough records, or somebody who waits for them */
};
/* A transaction writes a whole page for each index, which costs as much as hundreds of records. So records that arrive
 * right after a transaction gather for this long, unless there are enough of them or somebody waits for them. */
#define AUDIT_GATHER_US (20ll * 1000)
#define AUDIT_GATHER_BYTES (512u * 1024)

#define AUDIT_SPARE 8192u

struct audit {
    char dir[512];
    char cluster[LIMIT_CLUSTER + 1];
    uint64_t node_id, reserve_bytes;
    int64_t gather_us;
    uint64_t segment_records;
    _Atomic(int64_t) keep_ms;
    _Atomic(uint64_t) keep_bytes;
    struct audit_handler handler;
    void *handler_arg;
    struct audit_key *key;

    /* The core's own. */
    struct audit_items telling;
    struct audit_items spare; /* at most AUDIT_SPARE, to be used again */
    uint32_t n_spare;
    struct audit_place last; /* the last place that it reported */
    bool dropped;            /* since the last item that was queued */

    /* The reader's own: heads whose signatures it has found good. No head that is checked is all zeros. */
    struct audit_claim verified[64];

    pthread_mutex_t lock; /* guards what follows */
    pthread_cond_t work;  /* for the writer */
    pthread_cond_t asked; /* for the reader */
    struct audit_items queue;
    struct audit_items written; /* for the core to use again */
    struct audit_inbox for_writer, for_reader;
    struct audit_job *jobs, **jobs_last;
    uint32_t n_jobs;
    /* What is committed, and was reported by the core in this process; its `head` is not that of `newest`. */
    struct audit_gaps published;
    struct blob *head;
    uint64_t peers[LIMIT_PEERS];
    uint32_t n_peers;
    enum audit_sleep writer_sleeps;
    bool closing;

    pthread_mutex_t file; /* guards `reading`: held by the reader while it works, by the writer to put the file aside */
    struct audit_db *reading;
    _Atomic(bool) reader_stops; /* the writer wants `file` */

    _Atomic(uint64_t) queued_bytes;
    _Atomic(uint64_t) durable, durable_wanted;
    _Atomic(uint64_t) whole, newest, head_revision;
    _Atomic(uint64_t) gaps_total, corrupt, turns;
    _Atomic(int64_t) time_ms;
    /* The reader has found the segment of this record damaged; 0: none. */
    _Atomic(uint64_t) suspect;
    _Atomic(bool) gives_back; /* `written` is not empty */
    _Atomic(bool) full;
    _Atomic(bool) stuck; /* the last transaction failed */

    struct audit_writer writer;
    pthread_t write_thread, read_thread;
};

/* The bytes that an item counts for in the queue. */
static inline uint64_t audit_item_bytes(const struct audit_item *item)
{
    return sizeof *item + item->event.len;
}
struct audit_inbox_frame *audit_inbox_take(struct audit_inbox *inbox);

void *audit_write_main(void *arg);
void *audit_read_main(void *arg);

/* On the writer thread. A transaction has failed and is rolled back: damaged data is put aside and fetched again, a
 * full disk gets the reserve, anything else is tried again in a while. */
void audit_write_failed(struct audit *audit, const struct lapse_error *why);
/* Puts the core's position at the front of the batch: records before it that aren't in the database become a gap. */
void audit_tell_again(struct audit *audit);
/* The gap tracker has changed and is committed. */
void audit_publish(struct audit *audit);
/* Commits the records that were added, then what `tracker` says is missing. */
lapse_result audit_commit(struct audit *audit, const struct audit_gaps *tracker, bool durable,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Between these two calls the reader has no file open. The first returns false if the reader is busy. */
bool audit_stop_reader(struct audit *audit);
void audit_let_reader_go_on(struct audit *audit);
void audit_segments_step(struct audit *audit, int64_t now_us);
/* Whether a full segment waits to be covered by a signed head. */
bool audit_segments_want_head(const struct audit_writer *writer);
/* `before`: the hash before the oldest record. */
void audit_verify_begin(struct audit_verify *verify, const struct audit_gaps *tracker, const struct chain_head *before);
bool audit_verify_is_over(const struct audit_verify *verify);
/* Verifies the segment of `revision` once more, though it was verified and closed. */
lapse_result audit_verify_again(struct audit *audit, uint64_t revision, struct lapse_error *error) LAPSE_MUST_USE;
/* Verifies the next slice. DATA_LOSS names the first bad record. */
lapse_result audit_verify_step(struct audit *audit, struct lapse_error *error) LAPSE_MUST_USE;
void audit_fetch_step(struct audit *audit, int64_t now_us);
void audit_fetch_answer(struct audit *audit, uint64_t from, const struct audit_frame_records *frame, int64_t now_us);
void audit_heads_step(struct audit *audit, int64_t now_us);
void audit_heads_told(struct audit *audit, uint64_t from, struct slice head);

/* A signed head: 300 bytes and the cluster's name. */
#define AUDIT_HEAD_BYTES_MAX 1024u
/* A piece of a stream ends once it is larger than this. It bounds the memory that a slow reader can hold. */
#define AUDIT_PIECE_BYTES (64u * 1024)
/* On the reader thread. `tracker` is what was published when it began. */
void audit_serve_range(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker, uint64_t from,
                       const struct audit_frame_range *asked);
lapse_result audit_query_run(struct audit_db *db, const struct audit_gaps *tracker,
                             struct audit_job *job) LAPSE_MUST_USE;
/* Whether the job's viewer requested the grant of its filter, or is its subject; also true if it may see everything. */
lapse_result audit_owns_grant(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job,
                              bool *owns) LAPSE_MUST_USE;
/* OUT_OF_RANGE: what is asked for lies before the oldest record. */
lapse_result audit_refuse_forgotten(const struct audit_gaps *tracker, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the first record at or after `time_ms`. If there is none, `*revision` is the newest plus one. */
lapse_result audit_find_time(struct audit_db *db, int64_t time_ms, const struct audit_gaps *tracker, uint64_t *revision,
                             struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_tail_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job) LAPSE_MUST_USE;
lapse_result audit_evidence_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                                struct audit_job *job) LAPSE_MUST_USE;
lapse_result audit_head_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job) LAPSE_MUST_USE;
lapse_result audit_check_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                             struct audit_job *job) LAPSE_MUST_USE;
/* A head of `revision`, signed now; UNAVAILABLE when there is no such record. */
lapse_result audit_sign_at(struct audit *audit, struct audit_db *db, uint64_t revision, struct buf *out,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Appends one of a list of lapse.v1.TailResponse. */
lapse_result audit_put_record(const struct audit_record *record, struct buf *out) LAPSE_MUST_USE;
/* The answer's last message: a head of `revision`. */
lapse_result audit_put_head_of(struct audit *audit, struct audit_db *db, uint64_t revision,
                               struct audit_job *job) LAPSE_MUST_USE;
lapse_result audit_put_head(struct slice signed_head, struct buf *out) LAPSE_MUST_USE;

#endif
