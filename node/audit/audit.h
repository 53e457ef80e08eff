/* The audit database of one node: every event of the store as a record, hash-chained, signed, and available for queries
 * (docs/design/audit.md).
 *
 *   core loop --audit_event--> queue --> writer thread --> audit/ <-- reader thread <--audit_ask-- edges, core
 *                                          |      ^                          |
 *                     ranges of peers, heads      frames of peers <----------+
 *
 * The core never waits for it: events for which the queue has no room become a gap. Gaps are filled from other nodes,
 * from their end backwards, so that every piece is verified by a hash that is known already. Nothing that a peer says
 * ever replaces what is in the database.
 *
 * Files in the data directory: audit/ (the database, db/audit_db.h), audit.key (Ed25519, PEM, 0600), audit.pub (its
 * public key, PEM), audit.reserve (released when the disk is full). A file that did not verify is kept aside as
 * FILE.bad-TIME. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_H
#define LAPSE_NODE_AUDIT_AUDIT_H

#include <stdatomic.h>

#include "base/bytes.h"
#include "node/audit/db/audit_catalog.h"
#include "node/shared/mailbox.h"
#include "proto/command/event_types.h"
#include "proto/grant/chain.h"

#define AUDIT_SIGNATURE_BYTES 64

struct audit;

/* Where the chain stands, as the store knows it. */
struct audit_place {
    uint64_t epoch, revision;
    struct chain_head head;
};

struct audit_options {
    const char *dir;
    const char *cluster; /* its id */
    uint64_t node_id;
    uint64_t reserve_bytes;
    uint64_t cache_bytes;     /* of all SQLite databases of this process together; 0: no limit is set */
    int64_t gather_us;        /* how long records gather for one transaction; 0: 20 ms */
    uint64_t segment_records; /* of a new database; 0: LIMIT_AUDIT_SEGMENT */
    int64_t keep_ms;          /* closed segments whose records are all older are removed; 0: none is */
    uint64_t keep_bytes;      /* the oldest are also removed while the total is larger; 0: no limit */
    struct audit_place start; /* the store's, before this process applies anything */
};

struct audit_handler {
    /* On the audit's threads: a frame for node `to`, borrowed. Best effort. */
    void (*send)(void *arg, uint64_t to, struct slice frame);
};

/* Loads or makes the key and starts the threads. A database that can't be opened now is tried again later; one that
 * does not verify is put aside. Fails (FAILED_PRECONDITION, UNAVAILABLE) only because of the key. */
lapse_result audit_open(const struct audit_options *options, const struct audit_handler *handler, void *arg,
                        struct audit **audit, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes what is queued, answers pending jobs with UNAVAILABLE, ends the threads. `handler` is not called any more.
 * Nobody may ask during or after it. Accepts NULL. */
void audit_close(struct audit *audit);

/* Sets how long, and how much, is kept from now on (struct audit_options). Any thread. */
void audit_set_keep(struct audit *audit, int64_t keep_ms, uint64_t keep_bytes);

/* --- the core loop ------------------------------------------------------------------------------------------------ */

/* Adds the event at `place`, which directly follows the previous one. Its bytes lie in `holder`, which is held until
 * they are written. audit_flush hands it over. */
void audit_event(struct audit *audit, const struct audit_place *place, struct blob *holder, struct slice event);
/* Never blocks. If it returns false, nothing was handed over: call it again soon. */
bool audit_flush(struct audit *audit);
/* The store was replaced by a snapshot: the skipped revisions are a gap. */
void audit_replaced(struct audit *audit, const struct audit_place *place);
/* Whether the log may be dropped up to `revision`: everything up to it is on the disk, except for gaps. If not, it asks
 * the writer to make that durable. */
bool audit_is_durable(struct audit *audit, uint64_t revision);
/* Cluster time, for heads. */
void audit_set_time(struct audit *audit, int64_t time_ms);
/* Sets the nodes that may be asked for records; not this node. */
void audit_set_peers(struct audit *audit, const uint64_t *ids, uint32_t n);
/* A frame of node `from`: authenticated, but untrusted in form. */
void audit_receive(struct audit *audit, uint64_t from, struct slice frame);

/* --- any thread --------------------------------------------------------------------------------------------------- */

/* What is known without a query; for metrics, status and the leader's refusals. */
struct audit_status {
    uint64_t revision;   /* all records up to it are in the database */
    uint64_t newest;     /* the newest record's */
    uint64_t gaps_total; /* gaps that have arisen since the start */
    uint64_t corrupt;    /* databases put aside since the start */
    uint64_t turns;      /* of the writer's loop: at least ten a second, unless its disk hangs or it closes a segment */
    uint64_t queued_bytes; /* that wait to be written */
    bool full;             /* the disk is full: only commands that end or deny access should run */
};
void audit_get_status(const struct audit *audit, struct audit_status *status);
/* How full the queue is, in percent: the producer of events should slow down before it is full on all nodes. 0 while
 * the database can't be written at all: then waiting doesn't help. */
uint32_t audit_pressure(const struct audit *audit);
/* Reports that the writer hangs: audit_pressure() then also returns 0, until the writer goes on. */
void audit_set_stuck(struct audit *audit);

/* The newest signed head of this node as the bytes of a lapse.v1.SignedHead, and a reference for the caller; NULL:
 * there is none yet. Never waits for the database. audit_head_revision() is 0 until there is one and changes with it.
 */
struct blob *audit_head(struct audit *audit);
uint64_t audit_head_revision(const struct audit *audit);

enum audit_op {
    AUDIT_QUERY, /* `filter`, `cursor`, `page`, `descending` -> records, then `cursor` of the rest or 0 */
    AUDIT_TAIL,  /* `filter`, `cursor` .. `last` -> records and heads; waits until something is new. `cursor` goes on */
    AUDIT_EVIDENCE, /* `filter.grant`, `cursor` (0: begin) -> records, at last the head; `cursor` 0: that was all */
    AUDIT_HEAD,     /* -> a head signed now, and the keys of all nodes that are known */
    AUDIT_CHECK     /* `claim`, `seen`, `upto` -> `verdict` */
};

/* A record must match every field that is set. The slices point into the caller's memory, which lives as long as the
 * job. */
struct audit_filter {
    uint8_t grant[16]; /* all zero: any */
    struct slice subject, resource, actor;
    bool covering;            /* also match what covers `resource` */
    struct event_types types; /* empty: all */
    int64_t from_ms, to_ms;   /* to: exclusive; 0: none */
};

/* A signed head that an outside party has kept; revision 0: none. */
struct audit_claim {
    uint64_t epoch, revision;
    int64_t time_ms;
    uint64_t node_id;
    uint8_t hash[CHAIN_HASH_BYTES];
    uint8_t public_key[AUDIT_KEY_BYTES];
    uint8_t signature[AUDIT_SIGNATURE_BYTES];
};
enum audit_verdict {
    AUDIT_AGREES = 1,
    AUDIT_UNKNOWN, /* of an older epoch, or not in this database (yet), or by a key that this node doesn't know */
    AUDIT_FORGED,  /* its signature is not that of its key: it proves nothing about us */
    AUDIT_ROLLBACK /* the cluster once signed or sent it, and has lost or changed it since: logged and counted */
};

/* A question and its answer. The asker owns the struct before audit_ask and from `mail.run` on. */
struct audit_job {
    struct mail mail; /* `run` is the asker's: called on `reply_to`'s loop */
    struct mailbox *reply_to;
    enum audit_op op;
    /* The question. */
    struct audit_filter filter;
    uint64_t cursor;
    uint64_t last;      /* TAIL: the last revision wanted; 0: no end */
    uint64_t head_seen; /* TAIL: revision of the newest head that was sent; updated */
    int64_t idle_us;    /* TAIL: boot time at which the job returns even if nothing is new; 0: never */
    uint32_t page;      /* records at most */
    bool descending;
    bool in_force; /* QUERY: with filter.from_ms also the ACTIVATED of each grant that was in force then */
    /* QUERY, EVIDENCE: a caller that may read only about grants that it requested or is the subject of; empty: no
     * restriction. */
    struct slice viewer;
    uint64_t upto;            /* answered once the database has everything up to it */
    int64_t deadline_us;      /* boot time; UNAVAILABLE after it */
    struct audit_claim claim; /* CHECK; `upto` is the revision applied after the claimant's registration */
    struct audit_place seen;  /* CHECK: what the claimant has seen without a signature; revision 0: nothing */
    uint64_t epoch;           /* CHECK: the cluster's */
    /* The answer: `error.code` LAPSE_OK, or why not. QUERY: QueryResponse fields 4 and 5; TAIL and EVIDENCE:
     * TailResponse messages, each as field 1 of a list; HEAD: a HeadResponse. */
    struct lapse_error error;
    struct buf response;
    enum audit_verdict verdict;
    /* TAIL: everything up to it has been sent, or (OUT_OF_RANGE) is not kept any more. HEAD, EVIDENCE: the head's
     * revision. */
    uint64_t revision;
    bool more; /* QUERY, EVIDENCE: `cursor` says where to continue */
    /* private */
    uint64_t *found; /* EVIDENCE: the revisions */
    uint32_t n_found;
    _Atomic(bool) abandoned;
    struct audit_job *next;
};
void audit_job_init(struct audit_job *job, enum audit_op op);
/* Frees what the job holds, not the job. */
void audit_job_clear(struct audit_job *job);
/* False (RESOURCE_EXHAUSTED is the right answer) when LIMIT_AUDIT_JOBS wait. */
bool audit_ask(struct audit *audit, struct audit_job *job);
/* Nobody waits for it any more: it is answered (CANCELLED) soon. */
void audit_abandon(struct audit *audit, struct audit_job *job);

#endif
