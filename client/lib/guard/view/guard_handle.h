/* The part of a guard that every thread may read, and the annotations for its mutex. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_HANDLE_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_HANDLE_H

#include <pthread.h>

#include "base/clock.h"
#include "client/lib/client.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/view/guard_tally.h"
#include "client/lib/include/lapse_guard.h"

/* Annotations for Clang's thread safety analysis, which tests/repository/check_mutex.py runs. They generate no code. In
 * C, an annotation cannot name a member, so `guard_mutex` stands for the mutex of every guard. It is never defined. */
#ifdef __clang__
#define GUARD_ANNOTATION(...) __attribute__((__VA_ARGS__))
#else
#define GUARD_ANNOTATION(...)
#endif
extern struct GUARD_ANNOTATION(capability("mutex")) guard_mutex guard_mutex;
/* The function's caller must hold the guard's mutex. */
#define GUARD_NEEDS_MUTEX GUARD_ANNOTATION(requires_capability(guard_mutex))
/* The function needs no mutex, because no other thread can reach the guard yet or anymore. */
#define GUARD_UNSHARED GUARD_ANNOTATION(no_thread_safety_analysis)

/* Decision counters for one thread slot. Each slot has its own cache line, to avoid contention. */
struct guard_count {
    _Alignas(64) _Atomic(uint64_t) permitted;
    _Atomic(uint64_t) denied;
};

struct guard_settings {
    char id[LIMIT_POINT_ID + 1];
    char scope[LIMIT_SCOPE_PATTERNS][LIMIT_RESOURCE + 1];
    size_t n_scope;
    uint32_t lease_ms, grants_max, use_share;
    enum lapse_termination_mode termination;
    bool incomplete_usage, is_confined, defers_registration;
    bool retains_grants;  /* Uses are long-running (guard_retainers.h). */
    bool adopts_sessions; /* A scan may let the sessions of an earlier process continue. */
    uint32_t supervised_units;
    bool lists_presenters;
    bool records_denials; /* As in struct guard_traits. */
    uint8_t boot_id[16];
    size_t boot_id_len;
    uint32_t terminate_timeout_ms, pause_ms, max_work_ms;
    /* How long sessions continue after the lease has expired, as sent in lapse.v1.Registration. */
    uint32_t max_stale_ms;
    struct buf locations; /* The locations that the application's scans cover, encoded for lapse.v1.Registration. */
    char address[LIMIT_POINT_ADDRESS + 1];
    char advisory[LIMIT_ADVISORY + 1];
};

struct lapse_guard {
    /* These members are constant once the guard is open. */
    struct lapse_client *client;
    struct guard_reaper *reaper;
    struct guard_settings settings;
    struct lapse_guard_callbacks callbacks;
    void *arg;
    uint32_t process; /* The value of guard_process() when the guard was opened. */
    uint8_t process_id[16];
    struct guard_refusals *refusals;
    struct guard_tally *tally;

    /* The state of the other directories. Only a file that may include the header of a struct can use its members. */
    struct guard_shared *shared GUARD_ANNOTATION(guarded_by(guard_mutex));
    struct guard_writer *writer;
    struct guard_loop *loop;
    struct guard_owner *owner;

    _Atomic(struct guard_view *) view;
    _Atomic(int64_t) clock_shift_us; /* For tests: the duration of a simulated suspend. */
    _Atomic(bool) reaches_only_one_node;
    struct guard_count counts[GUARD_THREAD_SLOTS];

    pthread_mutex_t lock;   /* The guard's mutex. */
    pthread_cond_t changed; /* Signals a new view, the return of a session's callback, and each step of closing. */
    /* Other threads post these tasks to the guard's thread. */
    struct client_task start_task, register_task, wake_task, reload_task, last_batch_task, leave_task, close_task;
};

GUARD_ANNOTATION(acquire_capability(guard_mutex), no_thread_safety_analysis)
static inline void guard_mutex_lock(struct lapse_guard *guard)
{
    pthread_mutex_lock(&guard->lock);
}

GUARD_ANNOTATION(release_capability(guard_mutex), no_thread_safety_analysis)
static inline void guard_mutex_unlock(struct lapse_guard *guard)
{
    pthread_mutex_unlock(&guard->lock);
}

static inline int64_t guard_now_us(const struct lapse_guard *guard)
{
    return clock_boot_us() + atomic_load_explicit(&guard->clock_shift_us, memory_order_relaxed);
}

/* Returns true in a forked child. The child has none of the guard's threads, and mutexes may be locked permanently. */
static inline bool guard_is_forked(const struct lapse_guard *guard)
{
    return guard->process != guard_process();
}

/* Schedules an iteration of the guard's thread. */
static inline void guard_wake(struct lapse_guard *guard)
{
    (void)client_post(guard->client, &guard->wake_task);
}

#endif
