/* Stops the clients' threads when the process calls exit(3) without freeing its clients.
 *
 * OpenSSL frees its global state in an exit handler, which would crash a thread that still uses a connection. Exit
 * handlers run in reverse order of their registration, so the handler of this file runs first:
 *
 *   exit --> the application's later handlers --> the threads stop --> earlier handlers, including that of OpenSSL
 *
 * The library must not disable OpenSSL's handler instead (docs/design/network.md#exiting-with-open-clients). */
#ifndef LAPSE_CLIENT_LIB_CLIENT_EXIT_H
#define LAPSE_CLIENT_LIB_CLIENT_EXIT_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "base/async_notify.h"

/* A thread that uses OpenSSL, embedded in its owner. */
struct client_exit_thread {
    LIST_ENTRY(client_exit_thread) entry;
    pthread_t id;
    struct async_notify *wake; /* Wakes the thread after `must_stop` was set. */
    atomic_bool must_stop;     /* Set by the exit handler. */
    atomic_bool is_stopped;    /* The thread will run no more code of the library. The exit handler waits for it. */
};

/* Adds a running thread, whose `id` and `wake` are set. Any thread may call it. */
void client_exit_add(struct client_exit_thread *thread);
/* Removes a thread that has been joined. Any thread may call it. */
void client_exit_remove(struct client_exit_thread *thread);

#endif
