/* The thread that frees data once no check can be reading it. See guard_rcu.h.
 *
 * It works in batches, PAUSE_MS apart. A grace period interrupts every CPU that runs a thread of this process
 * (membarrier), so one grace period per change would slow down the checks. For the same reason, all guards of a process
 * share one thread. */
#include "client/lib/guard/view/guard_rcu.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"

#define PAUSE_MS 50

struct guard_reaper {
    pthread_t thread;
    pthread_mutex_t reaping; /* Held while a batch of deferred objects waits for its grace period and is freed. */
    pthread_mutex_t lock;    /* Protects the three members below. */
    pthread_cond_t changed;
    struct guard_garbage *waiting;
    bool stop;
};

static struct {
    pthread_mutex_t lock;
    struct guard_reaper *reaper; /* The reaper that all guards of the process share; NULL if no guard uses it. */
    uint32_t users;
} shared = {.lock = PTHREAD_MUTEX_INITIALIZER};

#ifdef GUARD_TSAN
char guard_grace;
#endif

/* --- Forks -------------------------------------------------------------------------------------------------------- */

_Atomic(uint32_t) guard_forks;

static void after_fork_child(void)
{
    urcu_bp_after_fork_child();
    /* A guard that the child opens needs a new reaper thread. */
    CHECK(pthread_mutex_init(&shared.lock, NULL) == 0);
    shared.reaper = NULL;
    shared.users = 0;
    atomic_fetch_add_explicit(&guard_forks, 1, memory_order_relaxed);
}

/* Installs the fork handlers. A child may still run checks, so liburcu's locks must be unlocked there, and liburcu must
 * forget the read sections of the parent's other threads. */
static void watch_forks(void)
{
    CHECK(pthread_atfork(urcu_bp_before_fork, urcu_bp_after_fork_parent, after_fork_child) == 0);
}

/* --- The thread --------------------------------------------------------------------------------------------------- */

/* Waits for a grace period, and releases all objects that were deferred before this call. */
static void release_deferred(struct guard_reaper *reaper)
{
    pthread_mutex_lock(&reaper->reaping);
    pthread_mutex_lock(&reaper->lock);
    struct guard_garbage *list = reaper->waiting, *next;
    reaper->waiting = NULL;
    pthread_mutex_unlock(&reaper->lock);
    if (list != NULL)
        guard_grace_wait();
    for (; list != NULL; list = next) {
        next = list->next;
        list->release(list);
    }
    pthread_mutex_unlock(&reaper->reaping);
}

static void *reaper_main(void *arg)
{
    struct guard_reaper *reaper = arg;
    thread_set_name("lapse-guard");
    pthread_mutex_lock(&reaper->lock);
    while (!reaper->stop) {
        if (reaper->waiting == NULL) {
            pthread_cond_wait(&reaper->changed, &reaper->lock);
            continue;
        }
        pthread_mutex_unlock(&reaper->lock);
        release_deferred(reaper);
        /* Let the next batch accumulate, unless the reaper must stop. */
        struct timespec until = clock_moment_after(PAUSE_MS);
        pthread_mutex_lock(&reaper->lock);
        int waited = 0;
        while (!reaper->stop && waited == 0)
            waited = pthread_cond_timedwait(&reaper->changed, &reaper->lock, &until);
    }
    pthread_mutex_unlock(&reaper->lock);
    return NULL;
}

static void reaper_release(struct guard_reaper *reaper)
{
    pthread_cond_destroy(&reaper->changed);
    pthread_mutex_destroy(&reaper->lock);
    pthread_mutex_destroy(&reaper->reaping);
    free(reaper);
}

static lapse_result reaper_start(struct guard_reaper **out, struct lapse_error *error)
{
    struct guard_reaper *reaper = mem_calloc(1, sizeof *reaper);
    CHECK(pthread_mutex_init(&reaper->lock, NULL) == 0 && pthread_mutex_init(&reaper->reaping, NULL) == 0);
    clock_condition_init(&reaper->changed);
    int failed = thread_start(&reaper->thread, reaper_main, reaper);
    if (failed != 0) {
        reaper_release(reaper);
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot start a thread: %s", strerror(failed));
    }
    *out = reaper;
    return lapse_ok();
}

lapse_result guard_reaper_new(struct guard_reaper **out, struct lapse_error *error)
{
    static pthread_once_t watched = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&watched, watch_forks) == 0);
    pthread_mutex_lock(&shared.lock);
    lapse_result result = shared.reaper == NULL ? reaper_start(&shared.reaper, error) : lapse_ok();
    if (lapse_is_ok(result)) {
        shared.users++;
        *out = shared.reaper;
    }
    pthread_mutex_unlock(&shared.lock);
    return result;
}

void guard_reaper_free(struct guard_reaper *reaper)
{
    if (reaper == NULL)
        return;
    release_deferred(reaper);
    pthread_mutex_lock(&shared.lock);
    bool last = --shared.users == 0;
    if (last)
        shared.reaper = NULL;
    pthread_mutex_unlock(&shared.lock);
    if (!last)
        return;
    pthread_mutex_lock(&reaper->lock);
    reaper->stop = true;
    pthread_cond_signal(&reaper->changed);
    pthread_mutex_unlock(&reaper->lock);
    CHECK(pthread_join(reaper->thread, NULL) == 0);
    CHECK(reaper->waiting == NULL);
    reaper_release(reaper);
}

void guard_reaper_defer(struct guard_reaper *reaper, struct guard_garbage *garbage,
                        void (*release)(struct guard_garbage *garbage))
{
    garbage->release = release;
    pthread_mutex_lock(&reaper->lock);
    garbage->next = reaper->waiting;
    reaper->waiting = garbage;
    if (garbage->next == NULL)
        pthread_cond_signal(&reaper->changed);
    pthread_mutex_unlock(&reaper->lock);
}
