/* Decodes and validates the uses of grants that enforcement points and nodes report (lapse.v1.UseBatch), and decides
 * whether a point's reports are complete. Has no state. See docs/design/audit.md#use-records. */
#ifndef LAPSE_PROTO_GRANT_USE_H
#define LAPSE_PROTO_GRANT_USE_H

#include "base/bytes.h"

enum use_counting { USE_COUNTING_STARTED = 1, USE_COUNTING_FINISHED = 2 }; /* As in lapse.v1.UseCounting. */

/* The schema documents the members. Slices are borrowed. */
struct grant_use {
    struct slice grant_id;
    uint64_t count;
    int64_t first_ms, last_ms;
    struct slice point, subject, resource;
    enum use_counting counting;
};

struct use_batch {
    uint64_t sequence;
    struct slice uses; /* Encoded; iterate with grant_use_next(). */
    uint32_t n_uses;   /* Set by the decoder. */
    int64_t through_ms, lost_ms;
    bool last;
};

/* Format of the request_id in the response to a batch. The argument is the sequence number as unsigned long long. */
#define USE_BATCH_ID "batch %llu"
/* Part of the message with which the store rejects uses beyond a grant's limit. It lets a guard distinguish that denial
 * from an overload, which has the same code. */
#define TOO_FEW_USES "the grant has too few uses"

/* Decodes and validates a batch, as strictly as lock_decode(). Returns INVALID_ARGUMENT and names the invalid field. */
lapse_result use_batch_decode(struct slice bytes, struct use_batch *batch, struct lapse_error *error) LAPSE_MUST_USE;

/* The ID of the placeholder that a restore registers for the enforcement points that its backup does not list. */
#define POINT_BEFORE_RESTORE "before-restore"
/* The instance was fenced before the records that were read, which start no later than the request of the grant. */
#define USE_FENCED_EARLIER 1

/* The progress of the reports of one instance of an enforcement point, as in lapse.v1.Point. */
struct use_reporter {
    int64_t registered_ms, through_ms, lost_ms;
    int64_t ended_ms;  /* When the instance's registration ended; 0 while it is registered. */
    int64_t fenced_ms; /* When the instance was replaced or locked, USE_FENCED_EARLIER, or 0 if it was not. */
    uint32_t lease_ms;
    bool is_complete, is_synchronizing;
    bool has_left;       /* The instance has deregistered itself. */
    bool is_placeholder; /* The instance is POINT_BEFORE_RESTORE. */
};

enum use_gap {
    USE_GAP_NONE,
    USE_GAP_POINT_LOST, /* The instance ended before it had reported everything. */
    USE_GAP_DROPPED,    /* The instance has dropped records. */
    USE_GAP_RESTORED,   /* A restore has discarded the records after its backup. */
};

/* Returns why sessions or uses of a grant in the instance's scope may have no record. The grant was active from
 * `activated_ms` to `ended_ms`, which is 0 if it is still active. A report that is still due is no gap. */
enum use_gap use_find_gap(const struct use_reporter *point, int64_t activated_ms, int64_t ended_ms);

#endif
