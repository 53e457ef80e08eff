#include "base/fair_queue.h"

#include <stdatomic.h>

#include "base/check.h"
#include "base/random.h"

void fair_queue_init(struct fair_queue *queue)
{
    TAILQ_INIT(&queue->round_robin);
    for (uint32_t i = 0; i < FAIR_BUCKETS; i++)
        LIST_INIT(&queue->buckets[i]);
}

/* Returns the process's random hash seed, which prevents a client from choosing a name that collides with another. */
static uint64_t get_seed(void)
{
    static _Atomic(uint64_t) seed;
    uint64_t none = 0, fresh = 0;
    if (atomic_load_explicit(&seed, memory_order_relaxed) == 0) {
        random_bytes(&fresh, sizeof fresh);
        (void)atomic_compare_exchange_strong(&seed, &none, fresh | 1);
    }
    return atomic_load_explicit(&seed, memory_order_relaxed);
}

uint32_t fair_queue_owner(struct slice name)
{
    uint64_t hash = get_seed();
    for (size_t i = 0; i < name.len; i++) {
        hash = (hash ^ name.data[i]) * 0x9E3779B97F4A7C15u;
        hash ^= hash >> 32;
    }
    return (uint32_t)hash;
}

void fair_queue_put(struct fair_queue *queue, uint32_t owner, struct fair_entry *entry)
{
    struct fair_entry *first = LIST_FIRST(&queue->buckets[owner % FAIR_BUCKETS]);
    CHECK(!entry->is_queued);
    while (first != NULL && first->owner != owner)
        first = LIST_NEXT(first, bucket);
    *entry = (struct fair_entry){.is_queued = true, .is_first = first == NULL, .owner = owner};
    if (first == NULL) {
        entry->next = entry->previous = entry;
        TAILQ_INSERT_TAIL(&queue->round_robin, entry, in_round_robin);
        LIST_INSERT_HEAD(&queue->buckets[owner % FAIR_BUCKETS], entry, bucket);
    } else {
        entry->next = first;
        entry->previous = first->previous;
        first->previous->next = entry;
        first->previous = entry;
    }
}

static struct fair_entry *dequeue_first(struct fair_queue *queue, struct fair_entry *first)
{
    TAILQ_REMOVE(&queue->round_robin, first, in_round_robin);
    TAILQ_INSERT_TAIL(&queue->round_robin, first, in_round_robin);
    fair_queue_remove(queue, first);
    return first;
}

struct fair_entry *fair_queue_take(struct fair_queue *queue)
{
    return dequeue_first(queue, TAILQ_FIRST(&queue->round_robin));
}

struct fair_entry *fair_queue_take_if(struct fair_queue *queue, bool (*may)(void *arg, const struct fair_entry *first),
                                      void *arg)
{
    struct fair_entry *first = TAILQ_FIRST(&queue->round_robin);
    while (first != NULL && !may(arg, first))
        first = TAILQ_NEXT(first, in_round_robin);
    return first == NULL ? NULL : dequeue_first(queue, first);
}

void fair_queue_remove(struct fair_queue *queue, struct fair_entry *entry)
{
    struct fair_entry *next = entry->next;
    if (!entry->is_queued)
        return;
    if (entry->is_first && next != entry) {
        next->is_first = true;
        TAILQ_INSERT_AFTER(&queue->round_robin, entry, next, in_round_robin);
        LIST_INSERT_AFTER(entry, next, bucket);
    }
    if (entry->is_first) {
        TAILQ_REMOVE(&queue->round_robin, entry, in_round_robin);
        LIST_REMOVE(entry, bucket);
    }
    entry->previous->next = next;
    next->previous = entry->previous;
    *entry = (struct fair_entry){0};
}
