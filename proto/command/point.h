/* Enforcement points, barriers, sessions and bulk revocations as plain data. store/points.h describes the rules. */
#ifndef LAPSE_PROTO_COMMAND_POINT_H
#define LAPSE_PROTO_COMMAND_POINT_H

#include "proto/command/epoch.h"
#include "proto/command/exposure.h"

struct point {
    struct random_id instance;
    struct slice id;
    struct slice principal;
    struct slice scope; /* Resource patterns: sorted, unique and separated by spaces. */
    uint32_t lease_ms;
    enum termination_mode termination;
    uint32_t grace_ms;
    struct slice address; /* The address at which clients reach the guarded resources, or empty. */
    uint32_t level;       /* The highest feature level that the point supports; 0 if it reported none. */
    bool fenced;
    bool synchronizing;           /* Barriers skip the instance, and it gets no lease. */
    uint64_t activation_revision; /* The revision at which `synchronizing` was cleared, or 0. */
    uint64_t revision;            /* The revision at which this instance registered. */
    int64_t registered_ms;
    uint32_t sessions; /* Number of open sessions. */
    /* Since when an unregistered point has had an exposure (lapse.v1.Point). The store never sets this member. */
    int64_t absent_since_ms;
    int64_t certificate_issued_ms, certificate_expires_ms; /* As in lapse.v1.Point. The store never sets them. */
    /* These five members are as in lapse.v1.Point. The store never sets them. */
    struct slice state, problem;
    uint64_t node_id;
    int64_t last_contact_ms;
    bool can_serve;
    enum point_end ended; /* Why the instance was removed; set only in the event POINT_ENDED. */
    /* The interval for which the point's reports of grant usage are complete, as in lapse.v1.Point. */
    int64_t use_through_ms, use_lost_ms;
    bool use_complete;
    struct slice advisory;  /* How users can bypass the point; set only in the event POINT_REGISTERED. */
    struct slice locations; /* `locations`, `max_work_ms` and `max_stale_ms` are as in lapse.v1.Registration. */
    uint32_t max_work_ms, max_stale_ms;
    bool confined; /* The point's work cannot outlive its container. */
    /* These three members are as in lapse.v1.Exposure, and appear in no event of the point. */
    struct slice presenters;
    bool lists_presenters;
    struct random_id boot_id;
    uint32_t supervised_units; /* As in lapse.v1.Registration. It appears in no event. */
    /* These two members are as in lapse.v1.Point. The store never sets them. */
    bool observes;
    struct slice observed;
};

/* Returns true for the placeholder that a restore registers. It represents all points of earlier epochs that the backup
 * does not contain, and it has no process. */
static inline bool point_is_restore_placeholder(const struct point *point)
{
    return slice_equal(point->principal, slice_str(RESTORE_PRINCIPAL));
}

/* Returns true if a point's sessions may still be open after its instance has ended. With TERMINATION_ALWAYS, the
 * cluster has already waited for the expiry of the point's lease, which terminates the sessions. */
static inline bool point_leaves_open(enum termination_mode ends, enum point_end end)
{
    if (ends == TERMINATION_ALWAYS)
        return end == POINT_END_LEFT_OPEN;
    return ends == TERMINATION_NONE || end != POINT_END_LEFT;
}

struct barrier {
    uint64_t id;           /* The barrier's ID, which is the revision in the revoking command's response. */
    uint64_t revision;     /* The revision that points must acknowledge; 0 during a bulk revocation. */
    struct grant_id grant; /* The revoked grant; zero for a bulk revocation. */
    struct slice scope;    /* The grant's resource, the filter's resource, or "*". */
    int64_t time_ms, done_ms;
    uint32_t points; /* Number of enforcement points in scope when the barrier was opened. */
    uint32_t enforced, received, failed, lease_expired, left;
    uint32_t not_ended; /* Number of receipts with `not_ended`. */
    bool done, untracked;
    uint64_t grants; /* Number of grants that the command or bulk revocation terminated, including derived grants. */
    enum outcome outcome, first_outcome; /* The current outcome, and the outcome at completion. */
    uint32_t exposures;                  /* Number of open exposures that affect the access that the barrier ended. */
    bool assumed; /* As in lapse.v1.Barrier. Only store_barrier_get() and store_barrier_of() set it. */
};

/* Returns the number of points that have a receipt. */
static inline uint32_t barrier_receipts(const struct barrier *barrier)
{
    return barrier->enforced + barrier->received + barrier->failed + barrier->lease_expired + barrier->left;
}

struct session {
    struct random_id id;
    struct random_id instance;
    struct slice point; /* The point's ID. */
    struct grant_id grant;
    struct slice description;
    int64_t started_ms;
    int64_t ended_ms;             /* Set only in SESSION_ENDED. */
    struct grant_id other_grant;  /* The next grant in SESSION_ENDED, or the previous one in SESSION_STARTED. */
    struct slice record, failure; /* Set only in SESSION_ENDED. */
    /* The subject and resource of the session's grant; set only in lists of sessions. */
    struct slice subject, resource;
    struct slice reason; /* Why the session must be terminated; set only in the event SESSION_ENDING. */
    /* The remaining members are set only in the SESSION_ENDED of a tool call. */
    enum tool_call_outcome tool_call_outcome;
    uint64_t barrier;
    struct slice advisory;
};

/* The scope of a verification of earlier revocations. */
struct verification {
    struct slice requester; /* An empty name matches all grants. */
};

/* A bulk revocation in progress. */
struct bulk_revocation {
    uint64_t id; /* The revision of BULK_REVOCATION_STARTED, which is also its barrier's ID. */
    /* The name of the mass revocation that an operator confirmed. If it is set, `filter` is not used. */
    struct slice hold;
    struct store_filter filter;
    struct slice by, reason;
    uint64_t grants; /* Number of grants terminated so far. */
};

#endif
