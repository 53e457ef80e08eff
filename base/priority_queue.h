/* A priority queue: a d-ary min-heap in a growable array, whose items can be changed and removed by their position.
 *
 * The queue stores copies of fixed-size items, typically a pointer or a key with a reference. Positions start at 1, and
 * 0 means "not in the queue". The order in which equal items leave is deterministic, but depends on `n_children` and on
 * earlier operations, so a queue of replicated state needs a total order. A queue needs external synchronization if
 * threads share it.
 *
 * The functions are inlined, so that the callbacks of a `static const` type become direct calls. */
#ifndef LAPSE_BASE_PRIORITY_QUEUE_H
#define LAPSE_BASE_PRIORITY_QUEUE_H

#include "base/bytes.h"

/* A zeroed queue is empty. The owner frees `items`, and may read it as an array whose first item has position 1. */
struct priority_queue {
    void *items;
    uint32_t n, capacity;
};

/* Describes the items of a queue. Each callback receives the `arg` of the call, and must not change the queue. */
struct priority_queue_type {
    size_t item_size;
    uint32_t n_children; /* At least 2. More children mean fewer levels, and fewer cache misses in a large queue. */
    bool (*is_before)(void *arg, const void *a, const void *b);
    /* Records the new position of an item, which is 0 when the item is removed. */
    void (*set_position)(void *arg, const void *item, uint32_t position);
};

/* Returns the item at `position`, from 1 to `n`. The pointer is valid until the queue changes. */
static inline void *priority_queue_at(const struct priority_queue *queue, const struct priority_queue_type *type,
                                      uint32_t position)
{
    return (char *)queue->items + (position - 1) * type->item_size;
}

/* Replaces the item at `position` with a copy of `item`, or inserts the copy if `position` is 0. `item` must not point
 * to one of the queue's `n` items. Takes O(log n) time. */
__attribute__((always_inline)) static inline void priority_queue_put(struct priority_queue *queue,
                                                                     const struct priority_queue_type *type, void *arg,
                                                                     uint32_t position, const void *item)
{
    if (position == 0) {
        if (queue->n == queue->capacity) {
            queue->capacity = queue->capacity == 0 ? 16 : queue->capacity * 2;
            queue->items = mem_realloc(queue->items, queue->capacity * type->item_size);
        }
        position = ++queue->n;
    }
    const uint32_t start = position;
    while (position > 1) {
        const uint32_t parent = (position - 2) / type->n_children + 1;
        const void *above = priority_queue_at(queue, type, parent);
        if (!type->is_before(arg, item, above))
            break;
        type->set_position(arg, memcpy(priority_queue_at(queue, type, position), above, type->item_size), position);
        position = parent;
    }
    /* An item that has moved up is already before its children. */
    for (uint32_t first; position >= start && (first = (position - 1) * type->n_children + 2) <= queue->n;) {
        const uint32_t end = first + type->n_children <= queue->n ? first + type->n_children : queue->n + 1;
        uint32_t best = first;
        for (uint32_t child = first + 1; child < end; child++)
            if (type->is_before(arg, priority_queue_at(queue, type, child), priority_queue_at(queue, type, best)))
                best = child;
        const void *below = priority_queue_at(queue, type, best);
        if (!type->is_before(arg, below, item))
            break;
        type->set_position(arg, memcpy(priority_queue_at(queue, type, position), below, type->item_size), position);
        position = best;
    }
    type->set_position(arg, memcpy(priority_queue_at(queue, type, position), item, type->item_size), position);
}

/* Removes the item at `position`. Does nothing if `position` is 0. Takes O(log n) time. */
__attribute__((always_inline)) static inline void priority_queue_remove(struct priority_queue *queue,
                                                                        const struct priority_queue_type *type,
                                                                        void *arg, uint32_t position)
{
    if (position == 0)
        return;
    type->set_position(arg, priority_queue_at(queue, type, position), 0);
    const void *last = priority_queue_at(queue, type, queue->n--);
    if (position <= queue->n)
        priority_queue_put(queue, type, arg, position, last);
}

#endif
