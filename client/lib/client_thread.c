#include "client/lib/client_thread.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/async_notify.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "client/lib/client_exit.h"

/* Interval at which a waiting caller checks whether the exit handler has stopped the thread. */
#define STOP_CHECK_INTERVAL_MS 1000

struct client_thread {
    uv_loop_t loop;
    struct async_notify wake; /* Wakes the loop from other threads. */
    uv_timer_t soon;          /* Wakes the loop from this thread, without a system call. */
    struct client_exit_thread exit;
    pthread_mutex_t lock; /* Protects the three members below, and each callback's `entry` and `is_due`. */
    TAILQ_HEAD(, client_deferred) due;
    uint32_t n_due;
    uint32_t refs;
};

static void dequeue_deferred(struct client_thread *thread, struct client_deferred *deferred)
{
    TAILQ_REMOVE(&thread->due, deferred, entry);
    thread->n_due--;
    deferred->is_due = false;
}

/* Runs the scheduled callbacks (struct client_deferred). A callback that is scheduled meanwhile wakes the loop
 * again. */
static void run_deferred(struct client_thread *thread)
{
    struct client_deferred *deferred;
    pthread_mutex_lock(&thread->lock);
    for (uint32_t left = thread->n_due; left > 0 && (deferred = TAILQ_FIRST(&thread->due)) != NULL; left--) {
        dequeue_deferred(thread, deferred);
        pthread_mutex_unlock(&thread->lock);
        deferred->run(deferred);
        pthread_mutex_lock(&thread->lock);
    }
    bool must_stop = thread->refs == 0;
    pthread_mutex_unlock(&thread->lock);
    if (must_stop) {
        async_notify_close(&thread->wake, NULL);
        uv_close((uv_handle_t *)&thread->soon, NULL);
    }
}

/* Blocks the thread until the process has exited. Returns only if client_thread_unref is about to join the thread. */
static void stop_for_exit(struct client_thread *thread)
{
    pthread_mutex_lock(&thread->lock);
    const bool is_in_use = thread->refs > 0;
    if (is_in_use)
        atomic_store(&thread->exit.is_stopped, true);
    pthread_mutex_unlock(&thread->lock);
    if (!is_in_use)
        return;
    for (;;)
        (void)pause();
}

static void on_wake(struct async_notify *wake)
{
    struct client_thread *thread = CONTAINER_OF(wake, struct client_thread, wake);
    if (atomic_load(&thread->exit.must_stop))
        stop_for_exit(thread);
    run_deferred(thread);
}

static void on_soon(uv_timer_t *soon)
{
    run_deferred(CONTAINER_OF(soon, struct client_thread, soon));
}

static void *thread_main(void *arg)
{
    struct client_thread *thread = arg;
    thread_set_name("lapse-client");
    CHECK(uv_run(&thread->loop, UV_RUN_DEFAULT) == 0);
    return NULL;
}

static void free_thread(struct client_thread *thread)
{
    CHECK(uv_run(&thread->loop, UV_RUN_DEFAULT) == 0 && uv_loop_close(&thread->loop) == 0);
    pthread_mutex_destroy(&thread->lock);
    free(thread);
}

lapse_result client_thread_new(struct client_thread **out, struct lapse_error *error)
{
    struct client_thread *thread = mem_calloc(1, sizeof *thread);
    int failed = uv_loop_init(&thread->loop);
    if (failed != 0) {
        free(thread);
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot start an event loop: %s", uv_strerror(failed));
    }
    CHECK(pthread_mutex_init(&thread->lock, NULL) == 0);
    TAILQ_INIT(&thread->due);
    thread->refs = 1;
    if (!async_notify_init(&thread->wake, &thread->loop, on_wake)) {
        free_thread(thread);
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot start an event loop: too many open files");
    }
    CHECK(uv_timer_init(&thread->loop, &thread->soon) == 0);
    failed = thread_start(&thread->exit.id, thread_main, thread);
    if (failed != 0) {
        thread->refs = 0;
        run_deferred(thread);
        free_thread(thread);
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot start a thread: %s", strerror(failed));
    }
    thread->exit.wake = &thread->wake;
    client_exit_add(&thread->exit);
    *out = thread;
    return lapse_ok();
}

struct client_thread *client_thread_ref(struct client_thread *thread)
{
    pthread_mutex_lock(&thread->lock);
    thread->refs++;
    pthread_mutex_unlock(&thread->lock);
    return thread;
}

void client_thread_unref(struct client_thread *thread)
{
    CHECK(!client_thread_is_self(thread));
    pthread_mutex_lock(&thread->lock);
    bool is_last = --thread->refs == 0 && !client_thread_is_stopped(thread);
    if (is_last)
        /* Send the wakeup under the lock. Otherwise the thread might already have closed the handle. */
        async_notify_send(&thread->wake);
    pthread_mutex_unlock(&thread->lock);
    if (!is_last)
        return;
    CHECK(pthread_join(thread->exit.id, NULL) == 0);
    client_exit_remove(&thread->exit);
    free_thread(thread);
}

uv_loop_t *client_thread_loop(struct client_thread *thread)
{
    return &thread->loop;
}

bool client_thread_is_self(const struct client_thread *thread)
{
    return pthread_equal(pthread_self(), thread->exit.id);
}

bool client_thread_is_stopped(const struct client_thread *thread)
{
    return atomic_load(&thread->exit.is_stopped);
}

bool client_thread_wait(const struct client_thread *thread, pthread_cond_t *condition, pthread_mutex_t *lock)
{
    if (client_thread_is_stopped(thread))
        return false;
    const struct timespec until = clock_moment_after(STOP_CHECK_INTERVAL_MS);
    (void)pthread_cond_timedwait(condition, lock, &until);
    return true;
}

void client_thread_schedule(struct client_thread *thread, struct client_deferred *deferred)
{
    pthread_mutex_lock(&thread->lock);
    if (!deferred->is_due) {
        TAILQ_INSERT_TAIL(&thread->due, deferred, entry);
        thread->n_due++;
        deferred->is_due = true;
    }
    pthread_mutex_unlock(&thread->lock);
    if (!client_thread_is_self(thread))
        async_notify_send(&thread->wake);
    else if (!uv_is_active((uv_handle_t *)&thread->soon))
        CHECK(uv_timer_start(&thread->soon, on_soon, 0, 0) == 0);
}

void client_thread_unschedule(struct client_thread *thread, struct client_deferred *deferred)
{
    pthread_mutex_lock(&thread->lock);
    if (deferred->is_due)
        dequeue_deferred(thread, deferred);
    pthread_mutex_unlock(&thread->lock);
}
