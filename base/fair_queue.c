#include "base/fair_queue.h"

#include "base/check.h"
#include "base/hash_table.h"

void fair_queue_init(struct fair_queue *queue)
{
    TAILQ_INIT(&queue->round_robin);
    for (uint32_t i = 0; i < FAIR_BUCKETS; i++)
        LIST_INIT(&queue->buckets[i]);
}

uint32_t fair_queue_owner(struct slice name)
{
    return (uint32_t)hash_keyed(name);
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

/* Lets `entry` represent its owner instead of `first`. */
static void replace_first(struct fair_queue *queue, struct fair_entry *first, struct fair_entry *entry)
{
    entry->is_first = true;
    TAILQ_INSERT_AFTER(&queue->round_robin, first, entry, in_round_robin);
    LIST_INSERT_AFTER(first, entry, bucket);
    first->is_first = false;
    TAILQ_REMOVE(&queue->round_robin, first, in_round_robin);
    LIST_REMOVE(first, bucket);
}

void fair_queue_put_first(struct fair_queue *queue, uint32_t owner, struct fair_entry *entry)
{
    fair_queue_put(queue, owner, entry);
    if (!entry->is_first)
        replace_first(queue, entry->next, entry);
}

static void move_to_back(struct fair_queue *queue, struct fair_entry *first)
{
    TAILQ_REMOVE(&queue->round_robin, first, in_round_robin);
    TAILQ_INSERT_TAIL(&queue->round_robin, first, in_round_robin);
}

void fair_queue_skip(struct fair_queue *queue)
{
    move_to_back(queue, fair_queue_peek(queue));
}

static struct fair_entry *dequeue_first(struct fair_queue *queue, struct fair_entry *first)
{
    move_to_back(queue, first);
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
        replace_first(queue, entry, next);
    } else if (entry->is_first) {
        TAILQ_REMOVE(&queue->round_robin, entry, in_round_robin);
        LIST_REMOVE(entry, bucket);
    }
    entry->previous->next = next;
    next->previous = entry->previous;
    *entry = (struct fair_entry){0};
}
