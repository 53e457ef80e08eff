/* The thread and event loop on which a client runs.
 *
 * Each client of the public API has its own thread, so that a slow callback delays no other client. Thousands of
 * clients in one process, as in a benchmark, can share a few threads, because one thread each would cost more than
 * their work. */
#ifndef LAPSE_CLIENT_LIB_CLIENT_THREAD_H
#define LAPSE_CLIENT_LIB_CLIENT_THREAD_H

#include <stdbool.h>
#include <sys/queue.h>
#include <uv.h>

#include "base/result.h"

struct client_thread;

/* A callback to run on the thread, embedded in its owner. Initialize all members except `run` with zeros. */
struct client_deferred {
    void (*run)(struct client_deferred *deferred);
    TAILQ_ENTRY(client_deferred) entry;
    bool is_due;
};

/* Starts a thread with one reference. Returns RESOURCE_EXHAUSTED if the thread or its event loop cannot be created. */
lapse_result client_thread_new(struct client_thread **thread, struct lapse_error *error) LAPSE_MUST_USE;
/* Adds a reference and returns `thread`. Any thread may call it. */
struct client_thread *client_thread_ref(struct client_thread *thread);
/* Releases a reference; do not call it on the thread itself. The last release stops and joins the thread, so close all
 * handles of its loop first. */
void client_thread_unref(struct client_thread *thread);

/* Returns the event loop, which only the thread itself may use. */
uv_loop_t *client_thread_loop(struct client_thread *thread);
bool client_thread_is_self(const struct client_thread *thread);
/* Returns true if the thread has stopped permanently because the process is exiting (client_exit.h). */
bool client_thread_is_stopped(const struct client_thread *thread);
/* Works like pthread_cond_wait, for a condition that the thread signals, and may return spuriously. Returns false if
 * the thread has stopped. `condition` must come from clock_condition_init. */
bool client_thread_wait(const struct client_thread *thread, pthread_cond_t *condition, pthread_mutex_t *lock);

/* Schedules `deferred` on the thread; it never runs within this call. Several requests before it starts result in one
 * run. Any thread may call it. */
void client_thread_schedule(struct client_thread *thread, struct client_deferred *deferred);
/* Cancels a scheduled callback. Call it on the thread. */
void client_thread_unschedule(struct client_thread *thread, struct client_deferred *deferred);

#endif
