#include "store/memory/item_pool.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"

void item_pool_init(struct item_pool *pool, uint32_t item_size)
{
    CHECK(item_size >= sizeof(uint32_t));
    *pool = (struct item_pool){.item_size = item_size, .n_used = 1};
}

void item_pool_free(struct item_pool *pool)
{
    for (uint32_t i = 0; i < pool->n_segments; i++)
        free(pool->segments[i]);
    free(pool->segments);
    *pool = (struct item_pool){0};
}

uint32_t item_pool_acquire(struct item_pool *pool)
{
    uint32_t item = pool->free;
    if (item != 0) {
        memcpy(&pool->free, item_pool_at(pool, item), sizeof pool->free);
    } else {
        CHECK(pool->n_used < UINT32_MAX);
        if (pool->n_used / ITEM_POOL_SEGMENT >= pool->n_segments) {
            ARRAY_GROW(pool->segments, pool->n_segments, pool->segments_capacity);
            pool->segments[pool->n_segments++] = mem_alloc((size_t)ITEM_POOL_SEGMENT * pool->item_size);
        }
        item = pool->n_used++;
    }
    memset(item_pool_at(pool, item), 0, pool->item_size);
    return item;
}

void item_pool_release(struct item_pool *pool, uint32_t item)
{
    memcpy(item_pool_at(pool, item), &pool->free, sizeof pool->free);
    pool->free = item;
}

size_t item_pool_bytes(const struct item_pool *pool)
{
    return (size_t)pool->n_segments * ITEM_POOL_SEGMENT * pool->item_size;
}
