/* The usage of the replicated tables that fill over a cluster's life, because their entries do not expire or are
 * renewed, and the usage of each owner's share. Call the functions on the store's thread. */
#ifndef LAPSE_STORE_LIMIT_USAGE_H
#define LAPSE_STORE_LIMIT_USAGE_H

#include "store/store.h"

#define STORE_LIMITS 24
/* The usage from which operators are warned. */
#define STORE_LIMIT_WARNING_PERCENT 80

static inline bool store_is_nearly_full(uint64_t used, uint64_t limit)
{
    return used * 100 >= limit * STORE_LIMIT_WARNING_PERCENT;
}

struct store_limit {
    const char *name; /* A static string, such as "locks". */
    /* If each issuer or SCIM client has only a share of the table, this is the usage of the fullest share. */
    struct store_usage usage;
};

/* Fills all rows, always in the same order. It takes a few binary searches for each issuer and SCIM client. */
void store_list_limits(const struct store *store, struct store_limit limits[STORE_LIMITS]);
/* Returns the size of the requester's stored grants, live and ended (store/state/requesters.h). */
uint64_t store_requester_bytes(const struct store *store, struct slice requester);

enum store_share_kind {
    STORE_SHARE_QUOTA,          /* The size of a requester's live and ended grants. */
    STORE_SHARE_LIVE_BYTES,     /* The size of a requester's live grants. */
    STORE_SHARE_PENDING,        /* A requester's undecided requests. */
    STORE_SHARE_REVIEWS,        /* A person's open break-glass reviews. */
    STORE_SHARE_TASKS,          /* The tasks of an AI agent or a helper. */
    STORE_SHARE_LOGINS,         /* The logins of an issuer, a group of workloads or a workload. */
    STORE_SHARE_POINTS,         /* A principal's enforcement points. */
    STORE_SHARE_SESSIONS,       /* The sessions at a principal's enforcement points. */
    STORE_SHARE_POINT_SESSIONS, /* The sessions at one enforcement point. */
    STORE_SHARE_KINDS
};

struct store_share {
    enum store_share_kind kind;
    struct slice owner; /* Valid during the visit. */
    uint64_t used, limit;
};

typedef void (*store_share_visitor)(void *arg, const struct store_share *share);
/* Visits each share that is nearly full. The store has no quota of its own, so the caller passes `quota_bytes`, which
 * must be below a requester's other limits, and skips the exempt requesters. The function scans all requesters, and
 * the other tables only if they are large enough to contain such a share. */
void store_visit_full_shares(const struct store *store, uint64_t quota_bytes, store_share_visitor visit, void *arg);

#endif
