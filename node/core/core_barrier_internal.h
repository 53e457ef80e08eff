/* Private declarations shared by core_barrier.c (waiting calls and their timeouts) and core_barrier_response.c (their
 * responses). */
#ifndef LAPSE_NODE_CORE_CORE_BARRIER_INTERNAL_H
#define LAPSE_NODE_CORE_CORE_BARRIER_INTERNAL_H

#include "base/hash_table.h"
#include "node/core/core_barrier.h"

/* Maximum number of points named in a message. */
#define NAMED_MAX 8u

/* A barrier that calls on this node wait for. */
struct barrier_waiters {
    uint64_t barrier; /* The key in the hash table. */
    UT_hash_handle hh;
    LIST_ENTRY(barrier_waiters) in_all;
    SLIST_ENTRY(barrier_waiters) in_changed;
    bool changed; /* The barrier is in the list of changed barriers. */
    LIST_HEAD(, core_call) calls;
    /* Time at which this node subscribes to the leader's progress reports, unless it has already subscribed. */
    int64_t subscribe_us;
    bool is_subscribed;

    /* The following members hold the leader's last progress report for this barrier. */
    int64_t reported_us;
    bool all_received;
    uint32_t n_points; /* Number of points retained from the report. */
    struct lease_progress_point *points;
};

/* Each of these functions sets call->error. `barrier` comes from the store, and `waiters` may be NULL. */
void barrier_respond_exposed(struct core_call *call, const struct barrier *barrier);
void barrier_respond_pending(struct core_call *call, const struct barrier *barrier,
                             const struct barrier_waiters *waiters, int64_t now_us);
void barrier_respond_untracked(struct core_call *call);
void barrier_respond_forgotten(struct core_call *call);
void barrier_respond_too_many(struct core_call *call);

#endif
