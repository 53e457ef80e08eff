/* Schedules an edge's subscriptions: new events are sent to a few of them at a time. There are two queues, watches and
 * enforcement points; the subscription that has waited longer goes next.
 *
 *   those whose turn is longest ago                   those that had theirs last
 *     [ d | e | f | ... | y | z | a | b | c ]   <-- goes to the end when it had its turn
 *       ^                     ^
 *       the next slice        goal: up to here they are due, since the ring has grown after their turn
 *
 * Each turn of the loop runs one slice. Its output leaves before the next slice, and between two slices the loop takes
 * requests and answers calls. So no request waits for thousands of subscribers to be served, and a connection's memory
 * is in the cache when its bytes are encrypted. When the ring grows during a round, the subscriptions that had their
 * turn become due again, but behind the others: no turn is postponed, and a subscription that comes late gets both
 * events at once.
 *
 * All on the edge's loop. */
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
    struct subscription_queue subscriptions; /* by `place`; 0: due by the clock */
    uint64_t goal;                           /* subscriptions with a place up to this are due */
};

struct subscription_scheduler {
    struct subscription_line watches, points;
    uint64_t places;          /* given so far, in both lines */
    uint64_t news_for_points; /* of the ring, when the points were last due */
    /* A timer wheel with a slot for each tick: when each subscription is looked at again, whatever the ring does. For
     * thousands of subscriptions, walking a list or keeping a heap of timers would cost more than what they are
     * sent. */
    struct subscription_queue slots[SUBSCRIPTION_SLOTS];
    uint32_t slot;
    bool wakes_core;      /* before the next slice */
    size_t left;          /* what this slice may still cost */
    uint64_t ran_from_ns; /* when the current run without a break began */
    uv_check_t slice;     /* active while a subscription is due */
    uv_idle_t awake;      /* likewise; keeps the loop from sleeping between two slices */
};

void subscription_scheduler_open(struct edge *edge);
/* When no subscription is left; the loop closes the handles. */
void subscription_scheduler_close(struct edge *edge);

/* The ring has grown: each subscription has its turn soon, except for enforcement points that need not hurry. */
void subscription_scheduler_ring_grew(struct edge *edge);
/* A point has told the core something. The core is woken once for all that this turn of the loop reads. */
void subscription_scheduler_told(struct subscription_scheduler *scheduler);
/* Every SUBSCRIPTION_TICK_MS: those whose `due_ms` has come have their turn first. */
void subscription_scheduler_tick(struct subscription_scheduler *scheduler, int64_t now_ms);

/* A subscription comes up to date by itself when it begins. */
void subscription_scheduler_join(struct subscription_scheduler *scheduler, struct subscription *subscription);
void subscription_scheduler_leave(struct subscription_scheduler *scheduler, struct subscription *subscription);
/* A message of `bytes` bytes was queued for a subscription. */
void subscription_scheduler_spend(struct subscription_scheduler *scheduler, size_t bytes);

#endif
