#include "node/edge/subscription_scheduler.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "node/edge/event_filter.h"
#include "node/edge/subscription.h"
#include "node/points/point_mail.h"

/* The budget of one slice (the scheduler's work in one loop iteration), in bytes of output. It corresponds to 0.1 to
 * 0.2 ms. Visiting a subscription or queueing a message costs a few memory accesses. Sending a connection's queue costs
 * one system call, whether it holds one message or a hundred. If the system call were charged per message, a subscriber
 * that lags by many messages would use a whole slice, and the other subscribers would lag in turn. */
#define SLICE_COST ((size_t)128 * 1024)
#define SEND_COST ((size_t)4 * 1024)
#define VISIT_COST ((size_t)256)
/* The thread yields the CPU after running for this long. */
#define RUN_NS (400ull * 1000)
/* Number of events that are read from the ring at a time. */
#define LOOKUP_BATCH 64

/* --- Queues ------------------------------------------------------------------------------------------------------- */

static void dequeue_subscription(struct subscription *subscription)
{
    if (subscription->queue != NULL)
        TAILQ_REMOVE(subscription->queue, subscription, in_queue);
    subscription->queue = NULL;
}

static void enqueue_subscription(struct subscription_queue *queue, struct subscription *subscription)
{
    dequeue_subscription(subscription);
    subscription->queue = queue;
    TAILQ_INSERT_TAIL(queue, subscription, in_queue);
}

static void enqueue_watch(struct subscription *watch)
{
    if (!watch->in_due_watches.is_queued && !turn_is_waiting(&watch->turn))
        fair_queue_put(&watch->edge->scheduler.due_watches, watch->core_request->turn_owner, &watch->in_due_watches);
}

/* Puts the subscription on the timer wheel, at most one rotation ahead. A subscription that is due later is visited
 * after one rotation and then scheduled again. */
static void schedule_recheck(struct subscription_scheduler *scheduler, struct subscription *subscription,
                             int64_t now_ms)
{
    int64_t ticks = subscription->due_ms > now_ms ? (subscription->due_ms - now_ms) / SUBSCRIPTION_TICK_MS : 0;
    uint32_t ahead = ticks < SUBSCRIPTION_SLOTS - 1 ? (uint32_t)ticks + 1 : SUBSCRIPTION_SLOTS - 1;
    subscription->slot = (scheduler->slot + ahead) % SUBSCRIPTION_SLOTS;
    TAILQ_INSERT_TAIL(&scheduler->slots[subscription->slot], subscription, in_slot);
}

void subscription_scheduler_join(struct subscription_scheduler *scheduler, struct subscription *subscription)
{
    TAILQ_INSERT_TAIL(&scheduler->all, subscription, in_all);
    schedule_recheck(scheduler, subscription, 0);
}

void subscription_scheduler_leave(struct subscription_scheduler *scheduler, struct subscription *subscription)
{
    dequeue_subscription(subscription);
    fair_queue_remove(&scheduler->due_watches, &subscription->in_due_watches);
    turns_cancel(subscription->edge->turns, &subscription->turn);
    event_index_remove(&scheduler->index, &subscription->in_index);
    subscription->is_idle = false;
    TAILQ_REMOVE(&scheduler->all, subscription, in_all);
    TAILQ_REMOVE(&scheduler->slots[subscription->slot], subscription, in_slot);
}

/* --- Idle subscriptions ------------------------------------------------------------------------------------------- */

void subscription_scheduler_begin_idle(struct subscription *subscription)
{
    struct subscription_scheduler *scheduler = &subscription->edge->scheduler;
    CHECK(!subscription->waits);
    CHECK(subscription->stage == SUBSCRIPTION_STREAMING ||
          (subscription->stage == SUBSCRIPTION_SNAPSHOT && subscription->has_events_in_snapshot));
    /* If the epochs differ, the scheduler's next read of the ring fails and queues the subscription. */
    if (subscription->epoch != scheduler->epoch || subscription->revision < scheduler->revision)
        return;
    if (!subscription->has_current_keys) {
        struct event_keys keys = {0};
        role_filter_add_keys(subscription->core_request, &keys);
        subscription->handler->add_keys(subscription, &keys);
        event_index_put(&scheduler->index, &subscription->in_index, &keys);
        subscription->has_current_keys = true;
    }
    event_index_arm(&subscription->in_index);
    subscription->is_idle = true;
}

void subscription_scheduler_advance_idle(struct subscription *subscription)
{
    const struct subscription_scheduler *scheduler = &subscription->edge->scheduler;
    if (subscription->is_idle && subscription->revision < scheduler->revision)
        subscription->revision = scheduler->revision;
}

void subscription_scheduler_end_idle(struct subscription *subscription)
{
    subscription_scheduler_advance_idle(subscription);
    subscription->is_idle = false;
}

void subscription_scheduler_await_any_event(struct subscription *subscription)
{
    CHECK(subscription->stage == SUBSCRIPTION_OPENING);
    event_index_put(&subscription->edge->scheduler.index, &subscription->in_index,
                    &(struct event_keys){.matches_all = true});
    event_index_arm(&subscription->in_index);
    subscription->has_current_keys = false;
}

/* Queues a subscription that has to read the event after the scheduler's cursor. */
static void wake_subscription(struct subscription *subscription)
{
    subscription_scheduler_end_idle(subscription);
    if (!subscription->handler->is_point)
        enqueue_watch(subscription);
    else if (subscription->queue == NULL)
        enqueue_subscription(&subscription->edge->scheduler.due_by_event, subscription);
}

static void on_match(struct event_index_member *member)
{
    wake_subscription(CONTAINER_OF(member, struct subscription, in_index));
}

/* Looks up the events after the scheduler's cursor in the index. Returns false if the ring does not have them. */
static bool match_new_events(struct subscription_scheduler *scheduler, struct ring *ring)
{
    struct ring_event *events[LOOKUP_BATCH];
    for (uint32_t n = LOOKUP_BATCH; n == LOOKUP_BATCH;) {
        uint64_t cursor = scheduler->revision;
        if (ring_read(ring, scheduler->epoch, &cursor, events, LOOKUP_BATCH, &n) == RING_RESYNC)
            return false;
        for (uint32_t i = 0; i < n; i++) {
            struct event_keys keys = {0};
            event_add_keys(events[i], &keys);
            event_index_match(&scheduler->index, &keys, on_match);
            scheduler->revision = events[i]->revision;
            ring_event_unref(events[i]);
        }
    }
    return true;
}

/* Moves the scheduler's cursor to the end of the ring. Every subscription then reads from its own cursor, and takes a
 * snapshot if that fails. */
static void restart_cursor(struct subscription_scheduler *scheduler, struct ring *ring)
{
    struct subscription *subscription;
    uint64_t oldest = 0;
    TAILQ_FOREACH (subscription, &scheduler->all, in_all)
        wake_subscription(subscription);
    ring_bounds(ring, &scheduler->epoch, &oldest, &scheduler->revision);
}

/* --- Slices ------------------------------------------------------------------------------------------------------- */

void subscription_scheduler_spend(struct subscription_scheduler *scheduler, size_t bytes)
{
    scheduler->spent += VISIT_COST + bytes;
}

static struct subscription *first_due_point(const struct subscription_scheduler *scheduler)
{
    return TAILQ_FIRST(TAILQ_EMPTY(&scheduler->due_by_time) ? &scheduler->due_by_event : &scheduler->due_by_time);
}

static bool is_any_due(const struct subscription_scheduler *scheduler)
{
    return first_due_point(scheduler) != NULL || !fair_queue_is_empty(&scheduler->due_watches);
}

static struct subscription_progress read_progress(const struct edge *edge)
{
    struct subscription_progress progress = {.now_ms = clock_boot_ms()};
    uint64_t oldest = 0;
    /* Read this before ring_bounds, so that the bounds include every event committed before this time. */
    progress.confirmed_ms = ring_confirmed_ms(core_ring(edge->core));
    ring_bounds(core_ring(edge->core), &progress.epoch, &oldest, &progress.revision);
    return progress;
}

static void serve_subscription(struct subscription *subscription, const struct subscription_progress *progress)
{
    struct subscription_scheduler *scheduler = &subscription->edge->scheduler;
    scheduler->spent += VISIT_COST;
    const size_t spent = scheduler->spent;
    subscription_serve(subscription, progress);
    if (scheduler->spent == spent)
        return;
    scheduler->spent += SEND_COST;
    if (subscription->grpc != NULL)
        grpc_call_flush(subscription->grpc); /* This may free the subscription. */
}

/* Starts a new budget, and returns the time until which it may be exceeded. If long turns have prolonged the iteration,
 * subscriptions get as much time again. A fan-out would otherwise wait for a long turn after each slice. */
static uint64_t begin_slice(struct edge *edge)
{
    edge->scheduler.spent = 0;
    return uv_hrtime() + turns_overrun_ns(edge->turns);
}

static bool has_budget(const struct subscription_scheduler *scheduler, uint64_t until_ns)
{
    return scheduler->spent < SLICE_COST || uv_hrtime() < until_ns;
}

static void serve_points(struct edge *edge)
{
    const struct subscription_progress progress = read_progress(edge);
    const uint64_t until_ns = begin_slice(edge);
    struct subscription *point;
    while (has_budget(&edge->scheduler, until_ns) && (point = first_due_point(&edge->scheduler)) != NULL) {
        dequeue_subscription(point);
        serve_subscription(point, &progress);
    }
}

static void run_watch_turn(struct turn *turn)
{
    struct subscription *watch = CONTAINER_OF(turn, struct subscription, turn);
    const struct subscription_progress progress = read_progress(watch->edge);
    serve_subscription(watch, &progress);
}

static void serve_watches(struct edge *edge)
{
    struct subscription_scheduler *scheduler = &edge->scheduler;
    const uint64_t until_ns = begin_slice(edge);
    while (has_budget(scheduler, until_ns) && !fair_queue_is_empty(&scheduler->due_watches)) {
        struct subscription *watch =
            CONTAINER_OF(fair_queue_take(&scheduler->due_watches), struct subscription, in_due_watches);
        /* A waiting turn is charged in advance, so that the principal's calls do not queue behind all its watches. */
        scheduler->spent += turns_have_time(edge->turns) ? 0 : SEND_COST;
        watch->turn.run = run_watch_turn;
        turns_run(edge->turns, watch->core_request->turn_owner, &watch->turn);
    }
}

static void on_slice(uv_check_t *check)
{
    struct edge *edge = check->data;
    struct subscription_scheduler *scheduler = &edge->scheduler;
    /* The gathered reports share the wakeup, and reach the leader together with the acknowledgements. */
    if (scheduler->wakes_core && !report_batch_submit(edge))
        core_points_wake(core_leases(edge->core));
    scheduler->wakes_core = false;
    serve_points(edge);
    serve_watches(edge);
    if (is_any_due(scheduler) || scheduler->wakes_core) {
        /* Yield only occasionally, because another busy thread would otherwise interrupt even a short fan-out. */
        if (uv_hrtime() - scheduler->ran_from_ns >= RUN_NS) {
            thread_let_others();
            scheduler->ran_from_ns = uv_hrtime();
        }
        return;
    }
    CHECK(uv_check_stop(&scheduler->slice) == 0);
    CHECK(uv_idle_stop(&scheduler->awake) == 0);
}

static void on_awake(uv_idle_t *awake)
{
    (void)awake; /* An active idle handle keeps the loop from sleeping. */
}

void subscription_scheduler_open(struct edge *edge)
{
    struct subscription_scheduler *scheduler = &edge->scheduler;
    uint64_t oldest = 0;
    TAILQ_INIT(&scheduler->all);
    TAILQ_INIT(&scheduler->due_by_time);
    TAILQ_INIT(&scheduler->due_by_event);
    fair_queue_init(&scheduler->due_watches);
    ring_bounds(core_ring(edge->core), &scheduler->epoch, &oldest, &scheduler->revision);
    for (uint32_t i = 0; i < SUBSCRIPTION_SLOTS; i++)
        TAILQ_INIT(&scheduler->slots[i]);
    CHECK(uv_check_init(edge->loop, &scheduler->slice) == 0);
    CHECK(uv_idle_init(edge->loop, &scheduler->awake) == 0);
    scheduler->slice.data = edge;
}

void subscription_scheduler_close(struct edge *edge)
{
    CHECK(TAILQ_EMPTY(&edge->scheduler.all) && edge->scheduler.index.buckets == NULL);
    uv_close((uv_handle_t *)&edge->scheduler.slice, NULL);
    uv_close((uv_handle_t *)&edge->scheduler.awake, NULL);
}

static void run_if_due(struct subscription_scheduler *scheduler)
{
    if (!is_any_due(scheduler) && !scheduler->wakes_core)
        return;
    if (!uv_is_active((uv_handle_t *)&scheduler->slice))
        scheduler->ran_from_ns = uv_hrtime();
    CHECK(uv_check_start(&scheduler->slice, on_slice) == 0);
    CHECK(uv_idle_start(&scheduler->awake, on_awake) == 0);
}

void subscription_scheduler_ring_grew(struct edge *edge)
{
    struct subscription_scheduler *scheduler = &edge->scheduler;
    if (!match_new_events(scheduler, core_ring(edge->core)))
        restart_cursor(scheduler, core_ring(edge->core));
    /* Another entry often follows, such as the receipts of a revocation. The gathered reports must not miss it merely
     * because no point of this edge will send an acknowledgement. */
    if (!is_any_due(scheduler))
        (void)report_batch_submit(edge);
    run_if_due(scheduler);
}

void subscription_scheduler_resume(struct subscription *subscription)
{
    wake_subscription(subscription);
    run_if_due(&subscription->edge->scheduler);
}

void subscription_scheduler_continue_watch(struct subscription *watch)
{
    subscription_scheduler_end_idle(watch);
    watch->turn.run = run_watch_turn;
    turns_queue(watch->edge->turns, watch->core_request->turn_owner, &watch->turn);
}

void subscription_scheduler_message_queued(struct subscription_scheduler *scheduler)
{
    scheduler->wakes_core = true;
    run_if_due(scheduler);
}

void subscription_scheduler_tick(struct subscription_scheduler *scheduler, int64_t now_ms)
{
    scheduler->slot = (scheduler->slot + 1) % SUBSCRIPTION_SLOTS;
    struct subscription_queue *slot = &scheduler->slots[scheduler->slot];
    struct subscription *subscription;
    while ((subscription = TAILQ_FIRST(slot)) != NULL) {
        TAILQ_REMOVE(slot, subscription, in_slot);
        /* The subscription is about to be served, which sets its next due time. */
        schedule_recheck(scheduler, subscription, now_ms);
        if (subscription->due_ms > now_ms)
            continue;
        if (!subscription->handler->is_point)
            enqueue_watch(subscription);
        else if (subscription->queue != &scheduler->due_by_time)
            enqueue_subscription(&scheduler->due_by_time, subscription);
    }
    run_if_due(scheduler);
}
