#include "store/memory/sorted_list.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"

#define CHUNK_VALUES 512u

void sorted_list_free(struct sorted_list *list)
{
    for (uint32_t i = 0; i < list->n_chunks; i++)
        free(list->chunks[i].values);
    free(list->chunks);
    *list = (struct sorted_list){0};
}

size_t sorted_list_bytes(const struct sorted_list *list)
{
    return list->capacity * sizeof list->chunks[0] + (size_t)list->n_chunks * CHUNK_VALUES * sizeof(uint64_t);
}

uint32_t sorted_list_lower_bound(const struct sorted_list *list, bool (*is_before)(uint64_t value, const void *key),
                                 const void *key)
{
    uint32_t low = 0, high = list->n_chunks;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (is_before(list->chunks[middle].values[0], key))
            low = middle + 1;
        else
            high = middle;
    }
    if (low == 0)
        return 0;
    const struct sorted_list_chunk *chunk = &list->chunks[low - 1];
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
static uint32_t chunk_of(const struct sorted_list *list, uint32_t position)
{
    uint32_t low = 0, high = list->n_chunks;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (list->chunks[middle].first <= position)
            low = middle;
        else
            high = middle;
    }
    return low;
}

uint64_t sorted_list_at(const struct sorted_list *list, uint32_t position)
{
    CHECK(position < list->n);
    const struct sorted_list_chunk *chunk = &list->chunks[chunk_of(list, position)];
    return chunk->values[position - chunk->first];
}

static void add_chunk(struct sorted_list *list, uint32_t i, uint32_t first)
{
    ARRAY_GROW(list->chunks, list->n_chunks, list->capacity);
    memmove(list->chunks + i + 1, list->chunks + i, (list->n_chunks++ - i) * sizeof list->chunks[0]);
    list->chunks[i] = (struct sorted_list_chunk){.first = first, .values = mem_alloc(CHUNK_VALUES * sizeof(uint64_t))};
}

void sorted_list_insert(struct sorted_list *list, uint32_t position, uint64_t value)
{
    CHECK(position <= list->n);
    if (list->n_chunks == 0)
        add_chunk(list, 0, 0);
    uint32_t i = chunk_of(list, position);
    if (list->chunks[i].n == CHUNK_VALUES) {
        const uint32_t half = CHUNK_VALUES / 2;
        add_chunk(list, i + 1, list->chunks[i].first + half);
        memcpy(list->chunks[i + 1].values, list->chunks[i].values + half, half * sizeof value);
        list->chunks[i].n = list->chunks[i + 1].n = half;
        i = chunk_of(list, position);
    }
    struct sorted_list_chunk *chunk = &list->chunks[i];
    uint32_t at = position - chunk->first;
    memmove(chunk->values + at + 1, chunk->values + at, (chunk->n++ - at) * sizeof value);
    chunk->values[at] = value;
    while (++i < list->n_chunks)
        list->chunks[i].first++;
    list->n++;
}

void sorted_list_remove(struct sorted_list *list, uint32_t position)
{
    CHECK(position < list->n);
    uint32_t i = chunk_of(list, position);
    struct sorted_list_chunk *chunk = &list->chunks[i];
    uint32_t at = position - chunk->first;
    memmove(chunk->values + at, chunk->values + at + 1, (--chunk->n - at) * sizeof chunk->values[0]);
    for (uint32_t later = i + 1; later < list->n_chunks; later++)
        list->chunks[later].first--;
    list->n--;
    /* Merge adjacent chunks that are nearly empty, so that memory usage stays proportional to the number of values. */
    if (i + 1 < list->n_chunks && chunk[0].n + chunk[1].n <= CHUNK_VALUES / 2)
        i++;
    else if (chunk->n > 0 && (i == 0 || chunk[-1].n + chunk[0].n > CHUNK_VALUES / 2))
        return;
    chunk = &list->chunks[i];
    if (chunk->n > 0) {
        memcpy(chunk[-1].values + chunk[-1].n, chunk->values, chunk->n * sizeof chunk->values[0]);
        chunk[-1].n += chunk->n;
    }
    free(chunk->values);
    memmove(chunk, chunk + 1, (--list->n_chunks - i) * sizeof *chunk);
}
