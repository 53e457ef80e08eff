/* A *view* is the input of a check: the guard's state (guard_state.h), the locks and the cache. A view is immutable, so
 * each change of the state or of a lock publishes a new view. A grant that is removed from the cache disappears from
 * all views immediately. guard_check.c implements these functions. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_VIEW_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_VIEW_H

#include "client/lib/guard/view/guard_cache.h"
#include "client/lib/guard/view/guard_handle.h"
#include "client/lib/guard/view/guard_locks.h"
#include "client/lib/guard/view/guard_state.h"
#include "proto/grant/principal.h"

/* The cluster's local trust domains, which determine the canonical form of principal names
 * (proto/grant/principal.h). */
struct guard_domains {
    struct guard_garbage garbage;
    size_t len;
    char text[];
};

/* The node IDs of the cluster's members. A login certificate is valid only if a current member has signed it. */
struct guard_members {
    uint64_t ids[LIMIT_PEERS]; /* Unused entries are 0. */
};

/* Returns whether a query with this `login_signer` has to be denied. */
static inline bool guard_is_signer_removed(const struct guard_members *members, uint64_t login_signer)
{
    for (size_t i = 0; login_signer != 0 && i < LIMIT_PEERS; i++)
        if (members->ids[i] == login_signer)
            return false;
    return login_signer != 0;
}

struct guard_view {
    struct guard_state state;
    const struct guard_cache *cache;
    const struct guard_lock_set *locks;  /* NULL if nothing is locked. */
    const struct guard_domains *domains; /* NULL if there are no local domains. */
    struct guard_members members;
    const struct guard_settings *settings;
    struct guard_tally *tally;
    uint32_t process; /* The value of guard_process() in the only process that may use this view. */
    bool failed, is_denied;
    int64_t lease_expiry_us;
    int64_t inherited_until_us; /* As in struct guard_writer. */
};

enum lapse_guard_state guard_view_state(const struct guard_view *view, int64_t now_us);
/* Returns the time at which all sessions must be terminated unless the lease is renewed. */
static inline int64_t guard_view_sessions_until_us(const struct guard_view *view)
{
    const int64_t until_us = view->lease_expiry_us + view->settings->max_stale_ms * 1000ll;
    return view->inherited_until_us != 0 && view->inherited_until_us < until_us ? view->inherited_until_us : until_us;
}
/* Returns the reason for which the guard's state requires all sessions to be terminated, or NULL if they may
 * continue. */
const char *guard_view_end_reason(const struct guard_view *view, int64_t now_us);
/* A caller's query with each name in canonical form. `query` points into this struct and to the caller's strings. */
struct guard_canonical_query {
    struct grant_query query;
    char subject[LIMIT_PRINCIPAL], spiffe_id[LIMIT_PRINCIPAL];
};
/* Converts `query` to canonical form. Returns false if the subject or SPIFFE ID is malformed. */
bool guard_canonicalize_query(const struct guard_view *view, const struct lapse_guard_query *query,
                              struct guard_canonical_query *normalized) LAPSE_MUST_USE;
bool guard_is_locked(const struct guard_view *view, const struct grant_query *query);
/* Checks an access and fills `decision`. Returns the entry that the decision refers to, which is valid until
 * guard_read_end, or NULL. If access is permitted, `normalized` and its subject are set, and a use is counted unless
 * the query is a dry run or only verifies an identity. */
const struct guard_entry *guard_decide(const struct guard_view *view, const struct lapse_guard_query *query,
                                       int64_t now_us, struct guard_canonical_query *normalized,
                                       struct lapse_guard_decision *decision);
/* Like guard_decide, but considers only `grant` and counts no use. */
GUARD_NEEDS_MUTEX const struct guard_entry *
guard_decide_under(const struct guard_view *view, const struct lapse_guard_query *query, struct grant_id grant,
                   int64_t now_us, struct guard_canonical_query *normalized, struct lapse_guard_decision *decision);
/* Counts the decision, and records a denial for a later report to the cluster. */
void guard_decided(struct lapse_guard *guard, const struct lapse_guard_query *query,
                   const struct lapse_guard_decision *decision);
/* Counts a decision without recording a denial, for example for a use whose outcome is unknown. */
void guard_count_decision(struct lapse_guard *guard, bool permit);

/* Returns the current view. It is valid until guard_read_end, or on the guard's thread until the next guard_publish. */
static inline const struct guard_view *guard_view(const struct lapse_guard *guard)
{
    return atomic_load_explicit(&guard->view, memory_order_acquire);
}

#endif
