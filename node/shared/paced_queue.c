#include "node/shared/paced_queue.h"

#include "base/check.h"
#include "base/minmax.h"

struct ready_check {
    int64_t now_us;
    bool is_busy;
};

static int64_t get_ready_us(const struct fair_entry *call, bool is_busy)
{
    const struct paced_slot *slot = CONTAINER_OF(call, const struct paced_entry, fair)->slot;
    return is_busy || slot->length > 1 ? slot->ready_us - PACED_QUEUE_SLACK_US : 0;
}

static bool is_ready(void *arg, const struct fair_entry *call)
{
    const struct ready_check *check = arg;
    return get_ready_us(call, check->is_busy) <= check->now_us;
}

void paced_queue_init(struct paced_queue *queue, uint32_t length_max)
{
    *queue = (struct paced_queue){.length_max = length_max};
    fair_queue_init(&queue->calls);
}

bool paced_queue_push(struct paced_queue *queue, uint32_t owner, struct paced_entry *call)
{
    struct paced_slot *slot = &queue->slots[owner % PACED_QUEUE_SLOTS];
    if (slot->length >= queue->length_max - queue->length)
        return false;
    fair_queue_put(&queue->calls, owner, &call->fair);
    call->slot = slot;
    slot->length++;
    queue->length++;
    return true;
}

int64_t paced_queue_ready_us(const struct paced_queue *queue, int64_t now_us, bool is_busy)
{
    int64_t ready_us = INT64_MAX;
    for (const struct fair_entry *call = TAILQ_FIRST(&queue->calls.round_robin); call != NULL && ready_us > now_us;
         call = TAILQ_NEXT(call, in_round_robin))
        ready_us = min_i64(ready_us, get_ready_us(call, is_busy));
    return max_i64(ready_us, now_us);
}

bool paced_queue_run_next(struct paced_queue *queue, int64_t now_us, bool is_busy, paced_queue_run_cb run)
{
    struct fair_entry *next = fair_queue_take_if(&queue->calls, is_ready, &(struct ready_check){now_us, is_busy});
    if (next == NULL)
        return false;
    struct paced_entry *call = CONTAINER_OF(next, struct paced_entry, fair);
    struct paced_slot *slot = call->slot;
    slot->length--;
    queue->length--;
    const int64_t delay_us = max_i64(slot->ready_us - now_us, 0) + run(call) * PACED_QUEUE_SHARE;
    slot->ready_us = now_us + min_i64(delay_us, PACED_QUEUE_DELAY_US_MAX);
    return true;
}
