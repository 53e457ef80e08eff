/* Finds the access that remains close to a revocation or lock (docs/concepts/revocations.md#access-that-remains). */
#ifndef LAPSE_STORE_REMAINING_ACCESS_H
#define LAPSE_STORE_REMAINING_ACCESS_H

#include "proto/grant/grant.h"

struct store;

enum remaining_result {
    REMAINING_COMPLETE,
    REMAINING_TRUNCATED,    /* The visitor has stopped the search, or the search has reached LIMIT_REMAINING_SCAN. */
    REMAINING_UNKNOWN,      /* The revocation is still in progress, or the store has removed its grants. */
    REMAINING_SELECTED,     /* A bulk revocation has selected a grant that enforcement points still allow. */
    REMAINING_OTHER_POINTS, /* The barrier is that of a lock on an enforcement point, which affects no grant. */
};

/* Callback for each grant; it returns false to stop. After a resource lock, `to_lock` is the resource or pattern whose
 * lock would deny the access, and otherwise it is empty. Both arguments are valid only during the call. */
typedef bool (*store_remaining_cb)(void *arg, const struct grant *grant, struct slice to_lock);

/* Visits the grants that are active or scheduled at `now_ms`, and close to the access that the barrier `id` has ended.
 * It may visit a grant more than once. Call it on the store's thread. */
enum remaining_result store_barrier_remaining(const struct store *store, uint64_t id, int64_t now_ms,
                                              store_remaining_cb visit, void *arg);

#endif
