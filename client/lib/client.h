/* The internals of a client: its task queue, and the operations that wait for a connection.
 *
 *   any thread  --client_post(task)-->  the client's thread: calls, watches, link
 *
 * Everything except the task queue belongs to the client's thread. An operation that needs a connection, such as a call
 * or a watch, embeds a `struct pending_operation`. It waits in a FIFO queue until the link is ready and its own backoff
 * has elapsed, or until its deadline. */
#ifndef LAPSE_CLIENT_LIB_CLIENT_H
#define LAPSE_CLIENT_LIB_CLIENT_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include <uv.h>

#include "client/lib/client_thread.h"
#include "client/lib/copy_queue.h"
#include "client/lib/link.h"
#include "client/rpc.h"

/* A task for the client's thread, embedded in the object that it works on. `queued` prevents it from being queued
 * twice. */
struct client_task {
    STAILQ_ENTRY(client_task) entry;
    void (*run)(struct client_task *task);
    bool queued;
};

struct pending_operation;
struct pending_ops {
    /* Starts the operation, because the link is ready. */
    void (*start)(struct pending_operation *pending);
    /* Abandons the wait because the deadline has passed (DEADLINE_EXCEEDED), all endpoints reject this client (their
     * error code), or the client is being freed (CANCELLED). */
    void (*give_up)(struct pending_operation *pending, const struct lapse_error *cause);
    /* A connection attempt has failed, and the link will retry. */
    void (*on_failure)(struct pending_operation *pending, const struct lapse_error *cause);
};

struct pending_operation {
    TAILQ_ENTRY(pending_operation) entry;
    const struct pending_ops *ops;
    /* Earliest time at which the operation may start, on CLOCK_BOOTTIME like all local times here. */
    int64_t not_before_ms;
    bool is_idle;        /* If true, no connection is opened for this operation before `not_before_ms`. */
    int64_t deadline_ms; /* INT64_MAX if there is no deadline. */
    bool waiting;        /* The operation is in the client's queue. */
    uint32_t attempts;   /* Number of consecutive transient failures. */
};
TAILQ_HEAD(pending_queue, pending_operation);

struct lapse_watch;
TAILQ_HEAD(watch_list, lapse_watch);

struct lapse_client {
    struct client_thread *thread;
    struct client_deferred deferred;
    struct client_task renew_task;
    uv_timer_t timer; /* Fires at the earliest backoff expiry or deadline in `waiting`. */
    struct client_link *link;
    struct pending_queue waiting;
    struct watch_list watches; /* All watches that have not finished. */
    TAILQ_HEAD(, lapse_call) running;
    struct copy_queue copies; /* The running revocations that have not been copied. */
    bool started;             /* The client's callback (`deferred`) has run at least once on its thread. */
    _Atomic bool ending;      /* The client is shutting down. Written by its thread, and read by any thread. */

    pthread_mutex_t lock; /* Protects the four members below. */
    STAILQ_HEAD(, client_task) tasks;
    bool stop;
    bool is_closed;        /* The thread no longer references the client. */
    pthread_cond_t closed; /* Signalled when `is_closed` is set. */

    lapse_call_info_cb on_call_end; /* May be NULL. */
    void *on_call_end_arg;
    /* Accepts or rejects a move to another node, like link_handler.on_move. Only a guard's client sets it. */
    bool (*on_move)(void *arg, int64_t trip_us, const char *reason);
    /* Starts an attempt on a further connection, like link_handler.on_hedge. Only a guard's client sets it. */
    void (*on_hedge)(void *arg, struct link_connection *connection);
    /* Like link_handler.on_standby. It must not call the link. Only a guard's client sets it. */
    void (*on_standby)(void *arg);
    void *on_move_arg; /* The argument of on_move, on_hedge and on_standby. */
    /* Runs when a node has reported the cluster's membership; may be NULL. Set it before the first call. */
    void (*on_membership)(void *arg);
    void *on_membership_arg;
    _Atomic uint32_t calls_open;
    uint32_t calls_max;
    /* Number of backup downloads in progress. The link does not move to another node during a download, which would
     * restart. */
    _Atomic uint32_t backups;
};

/* Like lapse_client_new, but runs the client on `thread`, which other clients may share. With NULL it starts a
 * thread. */
lapse_result client_new_on(struct client_thread *thread, const struct lapse_client_options *options,
                           struct lapse_client **client, struct lapse_error *error) LAPSE_MUST_USE;

/* Queues `task` for the client's thread, which runs tasks in order and never within this call. Returns false if the
 * task is already queued. Any thread may call it. */
bool client_post(struct lapse_client *client, struct client_task *task);
bool client_is_own_thread(const struct lapse_client *client);

/* Sends all further calls over a new connection, after the certificate files have changed. Any thread may call it. */
void client_renew(struct lapse_client *client);

/* Appends `pending` to the queue, which is processed before the loop sleeps. Call it on the client's thread. */
void client_wait(struct lapse_client *client, struct pending_operation *pending);
/* Like client_wait, but after a failure: it applies a jittered backoff that doubles from 10 ms to 500 ms. */
void client_wait_again(struct lapse_client *client, struct pending_operation *pending);
/* Schedules the retry of an operation that has failed on `connection`. The retry has no backoff if another connection
 * is already open, because it then costs no node a handshake. Call it after link_call_ended. */
void client_retry(struct lapse_client *client, struct pending_operation *pending,
                  const struct link_connection *connection);
/* Like client_wait, but with a delay of `ms`, during which no connection is opened for `pending`. */
void client_wait_idle(struct lapse_client *client, struct pending_operation *pending, int64_t ms);
void client_wait_end(struct lapse_client *client, struct pending_operation *pending);
/* Processes the queue after a change that may affect the waiting operations. */
void client_process_queue(struct lapse_client *client);

/* Cancel the running calls (call.c) and watches (watch.c) at shutdown. The client itself cancels the waiting ones. */
void call_end_all(struct lapse_client *client);
void watch_end_all(struct lapse_client *client);
/* call.c: implements copy_sender. */
bool call_send_copy(struct copy_entry *entry);
/* call.c: returns whether a running call has delivered messages and could not be retried at another node. */
bool call_has_partial_stream(const struct lapse_client *client);
/* watch.c: returns whether a watch is receiving a snapshot, which would restart at another node. */
bool watch_has_snapshot(const struct lapse_client *client);
/* Cancels the streams of all watches, which then resume on the link's current connection. */
void watch_leave_all(struct lapse_client *client, const char *reason);

/* Returns whether an attempt that failed with `code` may be retried at another node. */
bool client_is_transient(enum lapse_code code);

#endif
