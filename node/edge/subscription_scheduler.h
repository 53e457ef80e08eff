/* Schedules an edge's subscriptions, so that an event is sent only to those that it concerns, and to a few of them at a
 * time.
 *
 * The scheduler has its own cursor in the ring, and looks up each new event in an index (event_index.h). A subscription
 * that has sent all events is idle. Its cursor implicitly follows the scheduler's cursor, so the events that do not
 * match its keys cost it no time and cannot push it out of the ring.
 *
 *   idle --an event matches: the cursor stops before it--> queued --served--> reads the ring
 *     ^                                                                         |      |
 *     '------------------------- it has sent all events ------------------------'      v
 *                                                               waits for its connection or for the core, then reads
 *
 * Each loop iteration runs one slice, which serves subscriptions until a fixed budget is used. A slice's output is sent
 * before the next slice, and between two slices the loop reads requests and sends responses. Thus no request waits
 * until thousands of subscribers are served, and a connection's memory is still in the CPU cache when its bytes are
 * encrypted.
 *
 * Enforcement points and watches have separate queues and budgets, so that no point waits behind watches. Watches are
 * served round-robin by principal, each in a turn (base/turns.h).
 *
 * A subscription that was served and matches another event joins the back of the queue. No waiting subscription loses
 * its position, and one that is served late gets the earlier and the new events together.
 *
 * All functions run on the edge's loop. */
#ifndef LAPSE_NODE_EDGE_SUBSCRIPTION_SCHEDULER_H
#define LAPSE_NODE_EDGE_SUBSCRIPTION_SCHEDULER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include <uv.h>

#include "base/fair_queue.h"
#include "node/edge/event_index.h"

struct edge;
struct subscription;

TAILQ_HEAD(subscription_queue, subscription);

#define SUBSCRIPTION_TICK_MS 50
#define SUBSCRIPTION_SLOTS 32u

struct subscription_scheduler {
    struct subscription_queue all;
    struct subscription_queue due_by_time, due_by_event; /* Points. These queues are served in this order. */
    struct fair_queue due_watches;                       /* By principal. */
    struct event_index index;
    uint64_t epoch, revision; /* The cursor. All events up to it were looked up in the index. */
    /* A timer wheel with one slot per tick, for visiting each subscription independently of the ring. With thousands of
     * subscriptions, scanning a list or maintaining a heap of timers would cost more than sending their messages. */
    struct subscription_queue slots[SUBSCRIPTION_SLOTS];
    uint32_t slot;
    bool wakes_core;      /* The core must be woken before the next slice. */
    size_t spent;         /* The used part of the current slice's budget, in bytes. */
    uint64_t ran_from_ns; /* When the thread last started to run without yielding the CPU. */
    uv_check_t slice;     /* Active while a subscription is due. */
    uv_idle_t awake;      /* Active with `slice`. Keeps the loop from sleeping between two slices. */
};

void subscription_scheduler_open(struct edge *edge);
/* Starts closing the handles. No subscription may be left. */
void subscription_scheduler_close(struct edge *edge);

/* Queues the subscriptions that the ring's new events may concern. Queues all subscriptions if the ring was reset, or
 * if it has dropped events that the scheduler has not read. */
void subscription_scheduler_ring_grew(struct edge *edge);
/* Records that a point has queued a message for the core. The core is woken once for all messages read in this loop
 * iteration. */
void subscription_scheduler_message_queued(struct subscription_scheduler *scheduler);
/* Queues the subscriptions whose `due_ms` has passed. Call it every SUBSCRIPTION_TICK_MS. */
void subscription_scheduler_tick(struct subscription_scheduler *scheduler, int64_t now_ms);

/* Adds a subscription without making it due, because a new subscription catches up by itself. */
void subscription_scheduler_join(struct subscription_scheduler *scheduler, struct subscription *subscription);
void subscription_scheduler_leave(struct subscription_scheduler *scheduler, struct subscription *subscription);
/* Queues a subscription that can continue without a new event. */
void subscription_scheduler_resume(struct subscription *subscription);
/* Queues a turn for a watch whose connection has become writable. A watch that catches up needs no slice. */
void subscription_scheduler_continue_watch(struct subscription *watch);
/* Makes a subscription idle, unless its cursor is before the scheduler's cursor. It must be streaming, or in a paused
 * snapshot with events. Its `core_request` must not be at the core. */
void subscription_scheduler_begin_idle(struct subscription *subscription);
/* Moves the cursor of an idle subscription past the events that did not match. Does nothing for other subscriptions. */
void subscription_scheduler_advance_idle(struct subscription *subscription);
/* Like subscription_scheduler_advance_idle, but the subscription is no longer idle. Call it before reading the ring. */
void subscription_scheduler_end_idle(struct subscription *subscription);
/* Queues an opening subscription once, when the ring has a new event. */
void subscription_scheduler_await_any_event(struct subscription *subscription);
/* Charges the slice for a message of `bytes` bytes that was queued for a subscription. */
void subscription_scheduler_spend(struct subscription_scheduler *scheduler, size_t bytes);

#endif
