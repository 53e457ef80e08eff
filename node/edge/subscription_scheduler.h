/* Schedules an edge's subscriptions, so that new events are sent to a few of them at a time. There are two queues, for
 * watches and for enforcement points. The subscription that has waited longer is served next.
 *
 *   least recently served                     most recently served
 *     [ d | e | f | ... | y | z | a | b | c ]   <-- a subscription moves to the back when it is served
 *       ^                     ^
 *       the next slice        goal: all up to here are due, because the ring has grown since they were served
 *
 * Each loop iteration runs one slice, which serves subscriptions until a fixed budget is used. A slice's output is sent
 * before the next slice, and between two slices the loop reads requests and sends responses. Thus no request waits
 * until thousands of subscribers are served, and a connection's memory is still in the CPU cache when its bytes are
 * encrypted.
 *
 * If the ring grows before all due subscriptions have been served, the subscriptions that were already served become
 * due again, but after the others. No waiting subscription loses its position, and one that is served late gets the
 * earlier and the new events together.
 *
 * All functions run on the edge's loop. */
#ifndef LAPSE_NODE_EDGE_SUBSCRIPTION_SCHEDULER_H
#define LAPSE_NODE_EDGE_SUBSCRIPTION_SCHEDULER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include <uv.h>

struct edge;
struct subscription;

TAILQ_HEAD(subscription_queue, subscription);

#define SUBSCRIPTION_TICK_MS 50
#define SUBSCRIPTION_SLOTS 32u

struct subscription_line {
    struct subscription_queue subscriptions; /* Sorted by `queue_order`, which is 0 for those that are due by time. */
    uint64_t goal;                           /* Subscriptions with a `queue_order` up to this value are due. */
};

struct subscription_scheduler {
    struct subscription_line watches, points;
    uint64_t last_queue_order; /* Last `queue_order` assigned, across both queues. */
    uint64_t urgent_version;   /* ring_urgent_version when the points were last made due. */
    /* A timer wheel with one slot per tick, for visiting each subscription independently of the ring. With thousands of
     * subscriptions, scanning a list or maintaining a heap of timers would cost more than sending their messages. */
    struct subscription_queue slots[SUBSCRIPTION_SLOTS];
    uint32_t slot;
    bool wakes_core;      /* The core must be woken before the next slice. */
    size_t left;          /* Remaining budget for serving subscriptions in this loop iteration, in bytes. */
    uint64_t ran_from_ns; /* When the thread last started to run without yielding the CPU. */
    uv_check_t slice;     /* Active while a subscription is due. */
    uv_idle_t awake;      /* Active with `slice`. Keeps the loop from sleeping between two slices. */
};

void subscription_scheduler_open(struct edge *edge);
/* Starts closing the handles. No subscription may be left. */
void subscription_scheduler_close(struct edge *edge);

/* Makes all subscriptions due because the ring has grown. Enforcement points are skipped if no new event is urgent for
 * them. */
void subscription_scheduler_ring_grew(struct edge *edge);
/* Records that a point has queued a message for the core. The core is woken once for all messages read in this loop
 * iteration. */
void subscription_scheduler_message_queued(struct subscription_scheduler *scheduler);
/* Moves the subscriptions whose `due_ms` has passed to the front. Call it every SUBSCRIPTION_TICK_MS. */
void subscription_scheduler_tick(struct subscription_scheduler *scheduler, int64_t now_ms);

/* Adds a subscription without making it due, because a new subscription catches up by itself. */
void subscription_scheduler_join(struct subscription_scheduler *scheduler, struct subscription *subscription);
void subscription_scheduler_leave(struct subscription_scheduler *scheduler, struct subscription *subscription);
/* Charges the slice for a message of `bytes` bytes that was queued for a subscription. */
void subscription_scheduler_spend(struct subscription_scheduler *scheduler, size_t bytes);

#endif
