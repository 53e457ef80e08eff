/* Inside a client: its tasks, and what waits for the link.
 *
 *   any thread  --client_post(task)-->  the client's thread: calls, watches, link
 *
 * Everything but `tasks` belongs to the client's thread. What wants a connection (a call, a watch) is a `struct
 * pending`: it waits in one queue, in order, until the link is ready and its own pause is over, or its deadline comes.
 */
#ifndef LAPSE_CLIENT_LIB_CLIENT_H
#define LAPSE_CLIENT_LIB_CLIENT_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include <uv.h>

#include "client/lib/client_thread.h"
#include "client/lib/link.h"
#include "client/rpc.h"

/* Work for the client's thread, embedded in what it is about. `queued` keeps one task from being posted twice at once.
 */
struct client_task {
    struct client_task *next;
    void (*run)(struct client_task *task);
    bool queued;
};

struct pending;
struct pending_ops {
    /* The link is ready: start. */
    void (*start)(struct pending *pending);
    /* Waiting has no sense any more: the deadline came (DEADLINE_EXCEEDED), no endpoint takes this client (its code),
     * or the client ends (CANCELLED). */
    void (*give_up)(struct pending *pending, const struct lapse_error *why);
    /* An attempt to connect failed; there will be more. */
    void (*on_failure)(struct pending *pending, const struct lapse_error *why);
};

struct pending {
    TAILQ_ENTRY(pending) entry;
    const struct pending_ops *ops;
    int64_t not_before_ms; /* CLOCK_BOOTTIME, as are all local times here */
    bool is_idle;          /* until then no connection is made for it */
    int64_t deadline_ms;   /* INT64_MAX: none */
    bool waiting;          /* in the queue */
    uint32_t attempts;     /* in a row that ended with a transient failure */
};
TAILQ_HEAD(pending_queue, pending);

struct lapse_watch;
TAILQ_HEAD(watch_list, lapse_watch);

struct lapse_client {
    struct client_thread *thread;
    struct client_turn turn;
    struct client_task renew_task;
    uv_timer_t timer; /* for the earliest moment at which something waiting has to be looked at */
    struct link *link;
    struct pending_queue waiting;
    struct watch_list watches; /* all that have not ended */
    TAILQ_HEAD(, lapse_call) running;
    bool started;        /* it has had its first turn */
    _Atomic bool ending; /* written here, read anywhere: nothing new begins */
    sem_t closed;        /* its thread has nothing of it any more */

    pthread_mutex_t lock; /* the three below */
    struct client_task *tasks;
    struct client_task **tasks_tail;
    bool stop;

    lapse_call_info_cb on_call_end; /* NULL: nobody wants to know */
    void *on_call_end_arg;
    /* As in link_handler, for a guard's stream; NULL: there is none. */
    bool (*on_move)(void *arg, int64_t trip_us, const char *why);
    void *on_move_arg;
    void (*on_membership)(void *arg); /* As in link_handler; may be NULL. Set it before the first call. */
    void *on_membership_arg;
    _Atomic uint32_t calls_open;
    uint32_t calls_max;
    _Atomic uint32_t backups; /* In progress. The link does not move meanwhile, because a backup would restart. */
};

/* As lapse_client_new, on a thread that may have other clients; NULL: on one of its own. */
lapse_result client_new_on(struct client_thread *thread, const struct lapse_client_options *options,
                           struct lapse_client **client, struct lapse_error *error) LAPSE_MUST_USE;

/* From any thread: runs `task` on the client's thread, in order, never on this stack. A task that is already queued is
 * not queued again, and false tells so. */
bool client_post(struct lapse_client *client, struct client_task *task);
bool client_is_own_thread(const struct lapse_client *client);

/* The certificate files have changed: what is started from now on goes over a new connection. Any thread. */
void client_renew(struct lapse_client *client);

/* On the client's thread. Queues behind the others; the queue is looked at before the loop sleeps. */
void client_wait(struct lapse_client *client, struct pending *pending);
/* As above after a failure: pauses first, 10 ms doubling to 500 ms, jittered. */
void client_wait_again(struct lapse_client *client, struct pending *pending);
/* The same after `ms`, for which it needs no connection. */
void client_wait_idle(struct lapse_client *client, struct pending *pending, int64_t ms);
void client_wait_end(struct lapse_client *client, struct pending *pending);
/* Something changed for what waits. */
void client_look(struct lapse_client *client);

/* call.c and watch.c: the client ends. They end what runs; what waits is given up by the client. */
void call_end_all(struct lapse_client *client);
void watch_end_all(struct lapse_client *client);
/* call.c: returns whether a running call has delivered messages and could not be retried at another node. */
bool call_has_partial_stream(const struct lapse_client *client);
/* watch.c: whether a watch is in the middle of a snapshot, which another node would begin anew. */
bool watch_has_snapshot(const struct lapse_client *client);
/* All watches end their streams, and resume on the link's current connection. */
void watch_leave_all(struct lapse_client *client, const char *why);

/* Whether a failed attempt may be repeated elsewhere. */
bool client_is_transient(enum lapse_code code);

#endif
