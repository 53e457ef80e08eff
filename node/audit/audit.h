/* The audit database of one node. It stores every event of the store as a record that is hash-chained, signed, and
 * available for queries (docs/design/audit.md).
 *
 *   core loop --audit_event--> queue --> writer thread --> audit/ <-- reader thread <--audit_submit-- edges, core
 *                                          |      ^                          |
 *                     ranges of peers, heads      frames of peers <----------+
 *
 * The core never blocks on the audit. Events that do not fit into the queue become a gap, which is a range of missing
 * records. Gaps are filled from other nodes, backwards from their end, so that every fetched chunk is verified against
 * a hash that is already known. Data from a peer never replaces data in the database.
 *
 * The data directory contains these files:
 * - audit/ is the database (db/audit_db.h).
 * - audit.key is the Ed25519 signing key (PEM, mode 0600), and audit.pub is its public key (PEM).
 * - audit.reserve is space that is released when the disk is full.
 * - FILE.bad-TIME is a file that failed verification and was set aside. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_H
#define LAPSE_NODE_AUDIT_AUDIT_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "base/bytes.h"
#include "node/audit/db/audit_catalog.h"
#include "node/shared/mailbox.h"
#include "proto/command/event_types.h"
#include "proto/grant/chain.h"
#include "raft/peers/audit_inventory.h"

#define AUDIT_SIGNATURE_BYTES 64

struct audit;

/* A position in the hash chain, as the store reports it. */
struct audit_position {
    uint64_t epoch, revision;
    struct chain_head head;
};

/* The records that no member of the cluster stores. */
struct audit_loss {
    uint64_t deleted_before; /* The earlier records were deleted on purpose, and are not in `ranges`. 0 if unknown. */
    uint32_t n_ranges;
    struct revision_range ranges[LIMIT_AUDIT_GAPS]; /* The lost records, in ascending order. */
};
/* Returns the last lost range that overlaps the revisions from `first` to `last`, or NULL. */
const struct revision_range *audit_loss_find(const struct audit_loss *loss, uint64_t first, uint64_t last);
bool audit_loss_has_same_ranges(const struct audit_loss *a, const struct audit_loss *b);

struct audit_options {
    const char *dir;
    const char *cluster; /* The cluster's id. */
    uint64_t node_id;
    uint64_t reserve_bytes;
    uint64_t cache_bytes;     /* Cache limit for all SQLite databases of this process, or 0 for none. */
    int64_t gather_us;        /* Time for which records are batched into one transaction. 0 means 250 ms. */
    int64_t tail_gather_us;   /* The same time while an AUDIT_TAIL job waits for new records. 0 means 20 ms. */
    int64_t scrub_us;         /* Interval between two steps of the scrub. 0 means 1 s. */
    uint64_t segment_records; /* For a new database. 0 means LIMIT_AUDIT_SEGMENT. */
    /* Retention by age: a closed segment is removed when all its records are older than this. 0 means no limit. */
    int64_t keep_ms;
    /* Retention by size: the oldest segments are removed while the database is larger than this. 0 means no limit. */
    uint64_t keep_bytes;
    /* Retention never removes this revision or a later one, because they have no backup. 0 means no restriction. */
    uint64_t keep_from;
    struct audit_position start; /* The store's position before this process applies anything. */
};

struct audit_handler {
    /* Sends a borrowed frame to node `to`, with best effort. Called on the audit's threads. */
    void (*send)(void *arg, uint64_t to, struct slice frame);
};

/* Loads or creates the key, and starts the threads. If the database cannot be opened, the writer retries later. A
 * database file that fails verification is renamed to FILE.bad-TIME. Only a problem with the key causes an error
 * (FAILED_PRECONDITION or UNAVAILABLE). */
lapse_result audit_open(const struct audit_options *options, const struct audit_handler *handler, void *arg,
                        struct audit **audit, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the queued events, fails pending jobs with UNAVAILABLE, and stops the threads. `handler` is not called
 * afterwards. No job may be submitted during or after this call. Accepts NULL. */
void audit_close(struct audit *audit);

/* Changes the retention limits (see struct audit_options). Any thread. */
void audit_set_keep(struct audit *audit, int64_t keep_ms, uint64_t keep_bytes);
/* Changes `keep_from` (see struct audit_options). Any thread. */
void audit_set_keep_from(struct audit *audit, uint64_t revision);

/* --- Functions for the core loop ---------------------------------------------------------------------------------- */

/* Adds the event at `log_position`, which must directly follow the previous one. Its bytes are in `holder`, which is
 * retained until they are written. audit_flush passes it to the writer. */
void audit_event(struct audit *audit, const struct audit_position *log_position, struct blob *holder,
                 struct slice event);
/* Passes the added events to the writer. Never blocks. Returns false if it passed nothing, so call it again soon. */
bool audit_flush(struct audit *audit);
/* Reports that a snapshot has replaced the store. The skipped revisions become a gap. */
void audit_replaced(struct audit *audit, const struct audit_position *log_position);
/* Returns whether all records up to `revision`, except for gaps, are on disk, so that the Raft log may be compacted up
 * to that revision. If not, requests a sync from the writer. */
bool audit_is_durable(struct audit *audit, uint64_t revision);
/* Returns whether a record from `first` to `last` may be in a gap. Never blocks: it returns true if the writer is busy
 * with the list of gaps. */
bool audit_may_have_gap(struct audit *audit, uint64_t first, uint64_t last);
/* Sets the cluster time for signed heads. */
void audit_set_time(struct audit *audit, int64_t time_ms);
/* Reports that the replay of the Raft log is over. The writer then lowers its CPU priority permanently. It must not do
 * so earlier, because the node's start waits for it. */
void audit_end_replay(struct audit *audit);
/* Sets the other nodes, from which records may be fetched. */
void audit_set_peers(struct audit *audit, const uint64_t *ids, uint32_t n);
/* Sets the records that no member stores. Jobs that need lost records then fail with DATA_LOSS instead of UNAVAILABLE.
 * The ranges are saved in the background, and loaded after a restart. A later call can withdraw a loss. */
void audit_set_loss(struct audit *audit, const struct audit_loss *loss);
/* Copies the inventory of the committed records, and the loss that was last set or loaded. Never blocks: it leaves both
 * unchanged if the writer is busy with them. */
void audit_poll_inventory(struct audit *audit, struct audit_inventory *inventory, struct audit_loss *loss);
/* Handles a frame from node `from`. The sender is authenticated, but the frame's format is not trusted. */
void audit_receive(struct audit *audit, uint64_t from, struct slice frame);

/* --- Thread-safe functions ---------------------------------------------------------------------------------------- */

/* The audit's state that is available without a query. It is used for metrics, for the node's status, and by the leader
 * to refuse commands while the disk is full. */
struct audit_status {
    uint64_t revision;   /* All records up to this revision are in the database. */
    uint64_t newest;     /* Revision of the newest record. */
    uint64_t gaps_total; /* Gaps opened since startup. */
    uint64_t corrupt;    /* Number of times that damaged files were set aside since startup. */
    uint64_t disputes;   /* Signed heads of other nodes that have contradicted this node's records since startup. */
    uint64_t rollbacks;  /* Heads and positions of points that were missing from this history since startup. */
    /* Iterations of the writer's loop. There are at least ten iterations per second, unless the disk is stalled or the
     * writer is closing a segment. */
    uint64_t iterations;
    uint64_t queued_bytes; /* Bytes that wait to be written. */
    uint64_t processed;    /* Revision of the last event of this process that the writer has written or compared. */
    bool is_stuck;         /* The writer has failed or stalled, and has not completed a transaction since. */
    bool full;             /* The disk is full, so only commands that revoke or deny access should run. */
};
void audit_get_status(const struct audit *audit, struct audit_status *status);
/* Returns how full the queue is, in percent, so that the producer of events can slow down before the queue overflows on
 * all nodes. Returns 0 while the database cannot be written at all, because slowing down would not help. */
uint32_t audit_pressure(const struct audit *audit);
/* Reports that the writer is stalled. audit_pressure() then returns 0 until the writer resumes. */
void audit_set_stalled(struct audit *audit);

/* Returns a new reference to this node's newest signed head, an encoded lapse.v1.SignedHead, or NULL if there is none
 * yet. Never waits for the database. audit_head_revision() returns the revision of that head, or 0. */
struct blob *audit_head(struct audit *audit);
uint64_t audit_head_revision(const struct audit *audit);

enum audit_op {
    AUDIT_QUERY, /* `filter`, `cursor`, `page`, `descending` -> records, `more`, and the `cursor` of the rest */
    AUDIT_TAIL,  /* `filter`, `cursor` .. `last` -> records and heads. Waits for new ones, and advances `cursor`. */
    /* `filter.grant` -> records and `more`. The last response ends with a signed head. */
    AUDIT_EVIDENCE,
    AUDIT_HEAD, /* -> a newly signed head, and the known keys of all nodes */
    AUDIT_CHECK /* `claim`, `seen`, `upto` -> `verdict` */
};

/* A record must match every field that is set. The slices point into the caller's memory, which must live as long as
 * the job. */
struct audit_filter {
    uint8_t grant[16]; /* All zeros matches any grant. */
    struct slice subject, resource, actor;
    bool covering;            /* Also match resources that cover `resource`. */
    struct event_types types; /* Empty matches all types. */
    int64_t from_ms, to_ms;   /* `to_ms` is exclusive. 0 means unbounded. */
};

/* A signed head that an outside party has stored. Revision 0 means none. */
struct audit_claim {
    uint64_t epoch, revision;
    int64_t time_ms;
    uint64_t node_id;
    uint8_t hash[CHAIN_HASH_BYTES];
    uint8_t public_key[AUDIT_KEY_BYTES];
    uint8_t signature[AUDIT_SIGNATURE_BYTES];
};
enum audit_head_verdict {
    AUDIT_AGREES = 1,
    AUDIT_UNKNOWN, /* The head is from an older epoch, is not in this database, or has an unknown key. */
    AUDIT_FORGED,  /* The head's signature does not match its key, so the head proves nothing about this cluster. */
    /* The cluster signed or sent this position, and has since lost or changed it. This is logged and counted. */
    AUDIT_ROLLBACK
};

/* A request to the audit, with its response. The caller owns the struct before audit_submit, and again once `mail.run`
 * is called. */
struct audit_job {
    struct mail mail; /* The caller sets `run`, which is called on the loop of `reply_to`. */
    struct mailbox *reply_to;
    enum audit_op op;
    uint32_t owner; /* The principal that is charged for the job, or TURN_EXEMPT (base/turns.h). */
    /* The request. */
    struct audit_filter filter;
    uint64_t cursor;
    uint64_t last;      /* TAIL: the last revision wanted, or 0 to follow indefinitely. */
    uint64_t head_seen; /* TAIL: revision of the newest head sent. Updated by the job. */
    int64_t idle_us;    /* TAIL: boot time at which the job returns even without new records, or 0. */
    uint32_t page;      /* Maximum number of records. */
    bool descending;
    bool in_force; /* QUERY: also return the ACTIVATED event of each grant that was active at filter.from_ms. */
    /* QUERY, EVIDENCE: the caller's principal, if the caller may read only the records of its own grants. Empty means
     * no restriction. */
    struct slice viewer;
    /* EVIDENCE: the caller reviews the grant, and `viewer` is its requester. The job omits that user's other grants. */
    bool is_for_reviewer;
    uint64_t up_to;             /* The job waits until the database has reached this revision. */
    bool allows_unwritten;      /* HEAD: do not wait for `up_to` if the writer has failed or stalled. */
    int64_t deadline_us;        /* Boot time after which the job fails with UNAVAILABLE. */
    struct audit_claim claim;   /* CHECK. `upto` is the revision applied after the claimant's registration. */
    struct audit_position seen; /* CHECK: an unsigned position that the claimant has seen. Revision 0 means none. */
    uint64_t epoch;             /* CHECK: the cluster's epoch. */
    /* The response. `error.code` is LAPSE_OK on success. The content of `response` depends on `op`:
     * - QUERY: fields 4 and 5 of a QueryResponse.
     * - TAIL, EVIDENCE: TailResponse messages, each as field 1 of a list.
     * - HEAD: a HeadResponse. */
    struct lapse_error error;
    struct buf response;
    enum audit_head_verdict verdict;
    /* TAIL: everything up to this revision was sent or, with OUT_OF_RANGE or DATA_LOSS, no longer exists. HEAD,
     * EVIDENCE: the revision of the signed head in the response. */
    uint64_t revision;
    bool more; /* QUERY, EVIDENCE: more records follow. For QUERY, they start at `cursor`. */
    /* Private. */
    bool needs_lost_records;         /* The job's DATA_LOSS does not indicate a damaged file. */
    struct audit_evidence *evidence; /* EVIDENCE: the progress of the job; NULL before its first response. */
    bool omits_unwritten;            /* `allows_unwritten` has taken effect. */
    _Atomic(bool) abandoned;
    TAILQ_ENTRY(audit_job) entry;
};
void audit_job_init(struct audit_job *job, enum audit_op op);
/* Frees the job's buffers, but not the job. */
void audit_job_clear(struct audit_job *job);
/* Submits a job. Returns false at shutdown, or if the job's owner has as many queued jobs as remain free out of
 * LIMIT_AUDIT_JOBS. An owner's first job is always accepted, and exempt jobs may use all free slots. */
bool audit_submit(struct audit *audit, struct audit_job *job);
/* Marks a job as no longer awaited. It completes soon with CANCELLED. */
void audit_abandon(struct audit *audit, struct audit_job *job);

#endif
