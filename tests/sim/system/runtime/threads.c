/* POSIX threads and liburcu on the simulated scheduler. The linker redirects the product's calls here
 * (--wrap). Shared libraries keep the real functions; they never block, because there is only one real thread.
 *
 * Each primitive keeps its state inside the caller's object, in which all zero bytes mean "initialized". */
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/lib/client_exit.h"
#include "tests/sim/system/runtime/scheduler.h"
#include "tests/sim/system/runtime/wrap.h"

struct mutex {
    bool is_locked;
    struct thread_queue waiters;
};

_Static_assert(sizeof(struct mutex) <= sizeof(pthread_mutex_t), "the state fits into a mutex");
_Static_assert(sizeof(struct thread_queue) <= sizeof(pthread_cond_t), "the state fits into a condition variable");

/* --- Threads ------------------------------------------------------------------------------------------------------ */

struct start {
    void *(*run)(void *arg);
    void *arg;
};

static void run_posix_thread(void *arg)
{
    const struct start start = *(struct start *)arg;
    free(arg);
    (void)start.run(start.arg);
}

WRAP(int, pthread_create, (pthread_t * id, const pthread_attr_t *attributes, void *(*run)(void *), void *arg))
{
    struct start *start = mem_alloc(sizeof *start);
    *start = (struct start){run, arg};
    *id = (pthread_t)thread_spawn(run_posix_thread, start);
    return 0;
}

WRAP(int, pthread_join, (pthread_t id, void **result))
{
    CHECK(result == NULL);
    thread_join((struct thread *)id);
    return 0;
}

WRAP(pthread_t, pthread_self, (void))
{
    return (pthread_t)thread_current();
}

/* A simulated process has no exit handlers. */
WRAP(void, client_exit_add, (struct client_exit_thread * thread))
{
}

WRAP(void, client_exit_remove, (struct client_exit_thread * thread))
{
}

/* --- Mutexes ------------------------------------------------------------------------------------------------------ */

WRAP(int, pthread_mutex_init, (pthread_mutex_t * mutex, const pthread_mutexattr_t *attributes))
{
    memset(mutex, 0, sizeof *mutex);
    return 0;
}

WRAP(int, pthread_mutex_destroy, (pthread_mutex_t * mutex))
{
    return ((struct mutex *)mutex)->is_locked ? EBUSY : 0;
}

WRAP(int, pthread_mutex_trylock, (pthread_mutex_t * posix))
{
    struct mutex *mutex = (struct mutex *)posix;
    if (mutex->is_locked)
        return EBUSY;
    mutex->is_locked = true;
    thread_count_critical(1);
    return 0;
}

WRAP(int, pthread_mutex_lock, (pthread_mutex_t * mutex))
{
    thread_maybe_preempt();
    while (pthread_mutex_trylock(mutex) != 0)
        (void)thread_wait(&((struct mutex *)mutex)->waiters, FOREVER);
    return 0;
}

WRAP(int, pthread_mutex_unlock, (pthread_mutex_t * posix))
{
    struct mutex *mutex = (struct mutex *)posix;
    CHECK(mutex->is_locked);
    mutex->is_locked = false;
    thread_count_critical(-1);
    thread_wake_one(&mutex->waiters);
    return 0;
}

/* --- Condition variables ------------------------------------------------------------------------------------------ */

WRAP(int, pthread_cond_init, (pthread_cond_t * condition, const pthread_condattr_t *attributes))
{
    memset(condition, 0, sizeof *condition);
    return 0;
}

WRAP(int, pthread_cond_destroy, (pthread_cond_t * condition))
{
    return TAILQ_EMPTY((struct thread_queue *)condition) ? 0 : EBUSY;
}

static int wait_for_condition(pthread_cond_t *condition, pthread_mutex_t *mutex, int64_t deadline_us)
{
    CHECK(pthread_mutex_unlock(mutex) == 0);
    const bool was_signalled = thread_wait((struct thread_queue *)condition, deadline_us);
    CHECK(pthread_mutex_lock(mutex) == 0);
    return was_signalled ? 0 : ETIMEDOUT;
}

WRAP(int, pthread_cond_wait, (pthread_cond_t * condition, pthread_mutex_t *mutex))
{
    return wait_for_condition(condition, mutex, FOREVER);
}

/* The deadline comes from clock_moment_after, so it refers to the host's boot clock. */
WRAP(int, pthread_cond_timedwait, (pthread_cond_t * condition, pthread_mutex_t *mutex, const struct timespec *deadline))
{
    const int64_t clock_us = deadline->tv_sec * SECOND + deadline->tv_nsec / 1000;
    return wait_for_condition(condition, mutex, host_true_time_us(process_current()->host, clock_us));
}

WRAP(int, pthread_cond_signal, (pthread_cond_t * condition))
{
    thread_wake_one((struct thread_queue *)condition);
    return 0;
}

WRAP(int, pthread_cond_broadcast, (pthread_cond_t * condition))
{
    thread_wake_all((struct thread_queue *)condition);
    return 0;
}

/* --- Read-copy-update: a reader is never preempted, so a grace period is over at once ----------------------------- */

static unsigned rcu_readers;

WRAP(void, urcu_bp_read_lock, (void))
{
    rcu_readers++;
    thread_count_critical(1);
}

WRAP(void, urcu_bp_read_unlock, (void))
{
    rcu_readers--;
    thread_count_critical(-1);
}

WRAP(void, urcu_bp_synchronize_rcu, (void))
{
    CHECK(rcu_readers == 0);
}
