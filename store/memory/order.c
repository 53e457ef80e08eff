#include "store/memory/order.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"

#define CHUNK_VALUES 512u

void order_free(struct order *order)
{
    for (uint32_t i = 0; i < order->n_chunks; i++)
        free(order->chunks[i].values);
    free(order->chunks);
    *order = (struct order){0};
}

size_t order_bytes(const struct order *order)
{
    return order->capacity * sizeof order->chunks[0] + (size_t)order->n_chunks * CHUNK_VALUES * sizeof(uint64_t);
}

uint32_t order_lower_bound(const struct order *order, bool (*is_before)(uint64_t value, const void *key),
                           const void *key)
{
    uint32_t low = 0, high = order->n_chunks;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (is_before(order->chunks[middle].values[0], key))
            low = middle + 1;
        else
            high = middle;
    }
    if (low == 0)
        return 0;
    const struct order_chunk *chunk = &order->chunks[low - 1];
    for (low = 1, high = chunk->n; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (is_before(chunk->values[middle], key))
            low = middle + 1;
        else
            high = middle;
    }
    return chunk->first + low;
}

/* Returns the last chunk that begins at or before `position`. */
static uint32_t chunk_of(const struct order *order, uint32_t position)
{
    uint32_t low = 0, high = order->n_chunks;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (order->chunks[middle].first <= position)
            low = middle;
        else
            high = middle;
    }
    return low;
}

uint64_t order_at(const struct order *order, uint32_t position)
{
    CHECK(position < order->n);
    const struct order_chunk *chunk = &order->chunks[chunk_of(order, position)];
    return chunk->values[position - chunk->first];
}

static void add_chunk(struct order *order, uint32_t i, uint32_t first)
{
    ARRAY_GROW(order->chunks, order->n_chunks, order->capacity);
    memmove(order->chunks + i + 1, order->chunks + i, (order->n_chunks++ - i) * sizeof order->chunks[0]);
    order->chunks[i] = (struct order_chunk){.first = first, .values = mem_alloc(CHUNK_VALUES * sizeof(uint64_t))};
}

void order_insert(struct order *order, uint32_t position, uint64_t value)
{
    CHECK(position <= order->n);
    if (order->n_chunks == 0)
        add_chunk(order, 0, 0);
    uint32_t i = chunk_of(order, position);
    if (order->chunks[i].n == CHUNK_VALUES) {
        const uint32_t half = CHUNK_VALUES / 2;
        add_chunk(order, i + 1, order->chunks[i].first + half);
        memcpy(order->chunks[i + 1].values, order->chunks[i].values + half, half * sizeof value);
        order->chunks[i].n = order->chunks[i + 1].n = half;
        i = chunk_of(order, position);
    }
    struct order_chunk *chunk = &order->chunks[i];
    uint32_t at = position - chunk->first;
    memmove(chunk->values + at + 1, chunk->values + at, (chunk->n++ - at) * sizeof value);
    chunk->values[at] = value;
    while (++i < order->n_chunks)
        order->chunks[i].first++;
    order->n++;
}

void order_remove(struct order *order, uint32_t position)
{
    CHECK(position < order->n);
    uint32_t i = chunk_of(order, position);
    struct order_chunk *chunk = &order->chunks[i];
    uint32_t at = position - chunk->first;
    memmove(chunk->values + at, chunk->values + at + 1, (--chunk->n - at) * sizeof chunk->values[0]);
    for (uint32_t later = i + 1; later < order->n_chunks; later++)
        order->chunks[later].first--;
    order->n--;
    /* Merge adjacent chunks that are nearly empty, so that memory usage stays proportional to the number of values. */
    if (i + 1 < order->n_chunks && chunk[0].n + chunk[1].n <= CHUNK_VALUES / 2)
        i++;
    else if (chunk->n > 0 && (i == 0 || chunk[-1].n + chunk[0].n > CHUNK_VALUES / 2))
        return;
    chunk = &order->chunks[i];
    if (chunk->n > 0) {
        memcpy(chunk[-1].values + chunk[-1].n, chunk->values, chunk->n * sizeof chunk->values[0]);
        chunk[-1].n += chunk->n;
    }
    free(chunk->values);
    memmove(chunk, chunk + 1, (--order->n_chunks - i) * sizeof *chunk);
}
