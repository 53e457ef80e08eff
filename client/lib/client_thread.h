/* The thread and event loop on which a client runs.
 *
 * Each client of the public API has its own, so that a slow callback holds up no other client. Thousands of clients in
 * one process, as a benchmark has them, can share a few: a thread for each costs more than all that they do. */
#ifndef LAPSE_CLIENT_LIB_CLIENT_THREAD_H
#define LAPSE_CLIENT_LIB_CLIENT_THREAD_H

#include <stdbool.h>
#include <sys/queue.h>
#include <uv.h>

#include "base/result.h"

struct client_thread;

/* A call for the thread, embedded in what it is about. Zero at first, but for `run`. */
struct client_turn {
    void (*run)(struct client_turn *turn);
    TAILQ_ENTRY(client_turn) entry;
    bool is_due;
};

/* Starts a thread with one reference. RESOURCE_EXHAUSTED. */
lapse_result client_thread_new(struct client_thread **thread, struct lapse_error *error) LAPSE_MUST_USE;
/* Any thread. */
struct client_thread *client_thread_ref(struct client_thread *thread);
/* Any other thread. The last reference ends the thread, and waits for that: close all handles of its loop before. */
void client_thread_unref(struct client_thread *thread);

/* Only the thread itself may use it. */
uv_loop_t *client_thread_loop(struct client_thread *thread);
bool client_thread_is_self(const struct client_thread *thread);

/* Any thread: `turn` runs on the thread, never on this stack; once, however often it is asked for before it begins. */
void client_thread_ask(struct client_thread *thread, struct client_turn *turn);
/* On the thread: takes back what was asked. */
void client_thread_forget(struct client_thread *thread, struct client_turn *turn);

#endif
