#include "node/edge/subscription_scheduler.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "node/core/core_point.h"
#include "node/edge/subscription.h"

/* The budget of one slice (the scheduler's work in one loop iteration), in bytes of output. It corresponds to 0.1 to
 * 0.2 ms. Visiting a subscription or queueing a message costs a few memory accesses. Sending a connection's queue costs
 * one system call, whether it holds one message or a hundred. If the system call were charged per message, a subscriber
 * that lags by many messages would use a whole slice, and the other subscribers would lag in turn. */
#define SLICE_COST ((size_t)128 * 1024)
#define SEND_COST ((size_t)4 * 1024)
#define VISIT_COST ((size_t)256)
/* The thread yields the CPU after running for this long. */
#define RUN_NS (400ull * 1000)

static struct subscription_line *line_of(struct subscription_scheduler *scheduler,
                                         const struct subscription *subscription)
{
    return subscription->handler->is_point ? &scheduler->points : &scheduler->watches;
}

static void move_to_back(struct subscription_scheduler *scheduler, struct subscription *subscription)
{
    subscription->queue_order = ++scheduler->last_queue_order;
    TAILQ_INSERT_TAIL(&line_of(scheduler, subscription)->subscriptions, subscription, in_line);
}

static void dequeue_subscription(struct subscription_scheduler *scheduler, struct subscription *subscription)
{
    TAILQ_REMOVE(&line_of(scheduler, subscription)->subscriptions, subscription, in_line);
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
    move_to_back(scheduler, subscription);
    schedule_recheck(scheduler, subscription, 0);
}

void subscription_scheduler_leave(struct subscription_scheduler *scheduler, struct subscription *subscription)
{
    dequeue_subscription(scheduler, subscription);
    TAILQ_REMOVE(&scheduler->slots[subscription->slot], subscription, in_slot);
}

static void charge_slice(struct subscription_scheduler *scheduler, size_t cost)
{
    scheduler->left -= cost < scheduler->left ? cost : scheduler->left;
}

void subscription_scheduler_spend(struct subscription_scheduler *scheduler, size_t bytes)
{
    charge_slice(scheduler, VISIT_COST + bytes);
}

static struct subscription *first_due_of(const struct subscription_line *line)
{
    struct subscription *subscription = TAILQ_FIRST(&line->subscriptions);
    return subscription != NULL && subscription->queue_order <= line->goal ? subscription : NULL;
}

static struct subscription *first_due(const struct subscription_scheduler *scheduler)
{
    struct subscription *watch = first_due_of(&scheduler->watches), *point = first_due_of(&scheduler->points);
    return watch == NULL || (point != NULL && point->queue_order < watch->queue_order) ? point : watch;
}

static void serve_subscription(struct subscription_scheduler *scheduler, struct subscription *subscription,
                               const struct subscription_progress *progress)
{
    dequeue_subscription(scheduler, subscription);
    move_to_back(scheduler, subscription);
    charge_slice(scheduler, VISIT_COST);
    size_t left = scheduler->left;
    subscription_serve(subscription, progress);
    if (scheduler->left == left)
        return;
    charge_slice(scheduler, SEND_COST);
    if (subscription->grpc != NULL)
        grpc_call_flush(subscription->grpc); /* This may free the subscription. */
}

static void on_slice(uv_check_t *check)
{
    struct edge *edge = check->data;
    struct subscription_scheduler *scheduler = &edge->scheduler;
    struct subscription *subscription = NULL;
    struct subscription_progress progress = {.now_ms = clock_boot_ms()};
    uint64_t oldest = 0;
    if (scheduler->wakes_core)
        core_points_wake(edge->core);
    scheduler->wakes_core = false;
    /* Read this before ring_bounds, so that the bounds include every event committed before this time. */
    progress.confirmed_ms = ring_confirmed_ms(core_ring(edge->core));
    ring_bounds(core_ring(edge->core), &progress.epoch, &oldest, &progress.revision);
    scheduler->left = SLICE_COST;
    while (scheduler->left > 0 && (subscription = first_due(scheduler)) != NULL)
        serve_subscription(scheduler, subscription, &progress);
    if (first_due(scheduler) != NULL || scheduler->wakes_core) {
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
    TAILQ_INIT(&scheduler->watches.subscriptions);
    TAILQ_INIT(&scheduler->points.subscriptions);
    for (uint32_t i = 0; i < SUBSCRIPTION_SLOTS; i++)
        TAILQ_INIT(&scheduler->slots[i]);
    CHECK(uv_check_init(edge->loop, &scheduler->slice) == 0);
    CHECK(uv_idle_init(edge->loop, &scheduler->awake) == 0);
    scheduler->slice.data = edge;
}

void subscription_scheduler_close(struct edge *edge)
{
    CHECK(TAILQ_EMPTY(&edge->scheduler.watches.subscriptions) && TAILQ_EMPTY(&edge->scheduler.points.subscriptions));
    uv_close((uv_handle_t *)&edge->scheduler.slice, NULL);
    uv_close((uv_handle_t *)&edge->scheduler.awake, NULL);
}

static void run_if_due(struct subscription_scheduler *scheduler)
{
    if (first_due(scheduler) == NULL && !scheduler->wakes_core)
        return;
    if (!uv_is_active((uv_handle_t *)&scheduler->slice))
        scheduler->ran_from_ns = uv_hrtime();
    CHECK(uv_check_start(&scheduler->slice, on_slice) == 0);
    CHECK(uv_idle_start(&scheduler->awake, on_awake) == 0);
}

void subscription_scheduler_ring_grew(struct edge *edge)
{
    struct subscription_scheduler *scheduler = &edge->scheduler;
    uint64_t urgent_version = ring_urgent_version(core_ring(edge->core));
    scheduler->watches.goal = scheduler->last_queue_order;
    if (scheduler->urgent_version != urgent_version)
        scheduler->points.goal = scheduler->last_queue_order;
    scheduler->urgent_version = urgent_version;
    run_if_due(scheduler);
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
        if (subscription->due_ms <= now_ms && subscription->queue_order != 0) {
            dequeue_subscription(scheduler, subscription);
            TAILQ_INSERT_HEAD(&line_of(scheduler, subscription)->subscriptions, subscription, in_line);
            subscription->queue_order = 0;
        }
    }
    run_if_due(scheduler);
}
