/* A pool of fixed-size items that are addressed by 32-bit numbers, in segments that never move. Item 0 does not exist.
 * Freed items are reused first. Internal to store/. */
#ifndef LAPSE_STORE_MEMORY_ITEM_POOL_H
#define LAPSE_STORE_MEMORY_ITEM_POOL_H

#include <stddef.h>
#include <stdint.h>

#define ITEM_POOL_SEGMENT 1024u /* Items per segment. */

struct item_pool {
    uint8_t **segments;
    uint32_t segments_capacity;
    uint32_t n_segments;
    uint32_t n_used; /* Number of items ever allocated, including item 0. */
    uint32_t free;   /* Head of the free list, which is linked through the first four bytes of each item. */
    uint32_t item_size;
};

void item_pool_init(struct item_pool *pool, uint32_t item_size);
void item_pool_free(struct item_pool *pool);
/* Allocates a zeroed item. */
uint32_t item_pool_acquire(struct item_pool *pool);
void item_pool_release(struct item_pool *pool, uint32_t item);

static inline void *item_pool_at(const struct item_pool *pool, uint32_t item)
{
    return pool->segments[item / ITEM_POOL_SEGMENT] + (size_t)(item % ITEM_POOL_SEGMENT) * pool->item_size;
}

size_t item_pool_bytes(const struct item_pool *pool);

#endif
