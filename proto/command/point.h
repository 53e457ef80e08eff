/* Enforcement points and their barriers, sessions and bulk revocations, as plain data. The rules: store/points.h. */
#ifndef LAPSE_PROTO_COMMAND_POINT_H
#define LAPSE_PROTO_COMMAND_POINT_H

#include "proto/command/exposure.h"

struct point {
    struct random_id instance;
    struct slice id;
    struct slice principal;
    struct slice scope; /* patterns, sorted, unique, one space between each */
    uint32_t lease_ms;
    enum termination_mode termination;
    uint32_t grace_ms;
    struct slice address; /* where programs reach what it guards; empty: nowhere */
    uint32_t level;       /* the highest feature level that it knows; 0: it didn't say */
    bool fenced;
    uint64_t revision; /* of its registration */
    int64_t registered_ms;
    uint32_t sessions;       /* open ones */
    int64_t absent_since_ms; /* as in lapse.v1.Point; the store never sets it */
    enum point_end ended;    /* POINT_ENDED only; 0 otherwise */
    /* What its batches of use cover, as in lapse.v1.Point. */
    int64_t use_through_ms, use_lost_ms;
    bool use_complete;
    struct slice advisory;  /* POINT_REGISTERED only */
    struct slice locations; /* these three as in lapse.v1.Registration */
    uint32_t max_work_ms, max_stale_ms;
};

/* Whether a point's sessions may go on after its instance is over. A point that always ends them was waited out for
 * that. */
static inline bool point_leaves_open(enum termination_mode ends, enum point_end end)
{
    if (ends == TERMINATION_ALWAYS)
        return end == POINT_END_LEFT_OPEN;
    return ends == TERMINATION_NONE || end != POINT_END_LEFT;
}

struct barrier {
    uint64_t id;           /* the revision in the revoking command's outcome */
    uint64_t revision;     /* the revision that points must acknowledge; 0 while a bulk revocation is at work */
    struct grant_id grant; /* zero: BulkRevoke */
    struct slice scope;    /* the grant's resource, the filter's, or "*" */
    int64_t time_ms, done_ms;
    uint32_t points; /* in scope when it was opened */
    uint32_t enforced, received, failed, lease_expired, left;
    uint32_t not_ended; /* receipts with `not_ended` */
    bool done, untracked;
    uint64_t grants; /* ended by the command (those under ended grants included) or bulk revocation */
    enum outcome outcome, first_outcome; /* now, and when it completed */
    uint32_t exposures;                  /* that match now */
};

/* How many of its points have a receipt. */
static inline uint32_t barrier_receipts(const struct barrier *barrier)
{
    return barrier->enforced + barrier->received + barrier->failed + barrier->lease_expired + barrier->left;
}

struct session {
    struct random_id id;
    struct random_id instance;
    struct slice point; /* the id */
    struct grant_id grant;
    struct slice description;
    int64_t started_ms;
    int64_t ended_ms;               /* SESSION_ENDED only; 0 otherwise */
    struct grant_id other_grant;    /* SESSION_ENDED: it goes on under this one; SESSION_STARTED: it came from it */
    struct slice record, failure;   /* SESSION_ENDED only */
    struct slice subject, resource; /* of its grant; in lists only */
    struct slice reason;            /* SESSION_ENDING only */
    /* SESSION_ENDED of a call only. */
    enum tool_call_outcome tool_call_outcome;
    uint64_t barrier;
    struct slice advisory;
};

/* One BulkRevoke at work. */
struct bulk_revocation {
    uint64_t id;       /* the revision of BULK_REVOCATION_STARTED, and of its barrier */
    struct slice hold; /* instead of a filter: the hold that was confirmed */
    struct store_filter filter;
    struct slice by, reason;
    uint64_t grants; /* ended so far */
};

#endif
