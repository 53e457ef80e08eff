/* Read-copy-update for the guard. Checks read without locks, and unlinked data is freed once every check that might
 * access it has finished.
 *
 *   any thread            guard_read_begin ... reads ... guard_read_end
 *   the guard's thread    unlinks the data, then calls guard_reaper_defer
 *   the reaper's thread   up to 20 times per second: waits for the running checks, then frees the data
 *
 * The flavour is liburcu-bp, whose readers need not register (docs/design/enforcement.md#the-guard). The guard has its
 * own reaper thread because the thread of call_rcu cannot be stopped, and a library must be able to shut down
 * completely. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_RCU_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_RCU_H

#include <stdatomic.h>
#include <urcu/urcu-bp.h>

#include "base/bytes.h"

#if defined(__SANITIZE_THREAD__)
#define GUARD_TSAN 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define GUARD_TSAN 1
#endif
#endif

/* These annotations show ThreadSanitizer that a read section happens before the code that follows a grace period. */
#ifdef GUARD_TSAN
void __tsan_acquire(void *address);
void __tsan_release(void *address);
extern char guard_grace;
#define GUARD_GRACE_BEFORE() __tsan_release(&guard_grace)
#define GUARD_GRACE_AFTER() __tsan_acquire(&guard_grace)
#else
#define GUARD_GRACE_BEFORE() ((void)0)
#define GUARD_GRACE_AFTER() ((void)0)
#endif

static inline void guard_read_begin(void)
{
    urcu_bp_read_lock();
}

static inline void guard_read_end(void)
{
    GUARD_GRACE_BEFORE();
    urcu_bp_read_unlock();
}

/* Waits until all current read sections have finished. Do not call it inside a read section. */
static inline void guard_grace_wait(void)
{
    urcu_bp_synchronize_rcu();
    GUARD_GRACE_AFTER();
}

/* The fork count, which is incremented in each child process. An object that was created with another count belongs to
 * an ancestor process. */
extern _Atomic(uint32_t) guard_forks;

static inline uint32_t guard_process(void)
{
    return atomic_load_explicit(&guard_forks, memory_order_relaxed);
}

/* Embedded in each object that is freed after a grace period. */
struct guard_garbage {
    struct guard_garbage *next;
    /* Runs on the reaper's thread or in guard_reaper_free, never concurrently. */
    void (*release)(struct guard_garbage *garbage);
};

struct guard_reaper;

/* Returns this process's reaper, the thread that frees deferred objects. The first call starts that thread, with
 * signals blocked, and starts to count forks. Returns RESOURCE_EXHAUSTED if the thread cannot be started. */
lapse_result guard_reaper_new(struct guard_reaper **reaper, struct lapse_error *error) LAPSE_MUST_USE;
/* Releases all deferred objects, and stops the thread if this was its last user. Do not call it inside a read section.
 * Accepts NULL. */
void guard_reaper_free(struct guard_reaper *reaper);
/* Calls `release` after a grace period. New readers must no longer be able to reach `garbage`. Any thread may call
 * it. */
void guard_reaper_defer(struct guard_reaper *reaper, struct guard_garbage *garbage,
                        void (*release)(struct guard_garbage *garbage));

#endif
