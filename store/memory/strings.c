#include "store/memory/strings.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/hash.h"

#define HEADER offsetof(struct string_cell, bytes)
#define SMALLEST_CELL 16u

static uint64_t hash_text(const struct strings *strings, struct slice text)
{
    return XXH3_64bits_withSeed(text.data, text.len, strings->seed);
}

static uint64_t hash_item(const void *owner, uint32_t id)
{
    const struct strings *strings = owner;
    return hash_text(strings, string_at(strings->chunks, id));
}

static uint32_t *next_item(const void *owner, uint32_t id)
{
    const struct strings *strings = owner;
    return &string_cell(strings->chunks, id)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void strings_init(struct strings *strings, uint64_t seed)
{
    memset(strings, 0, sizeof *strings);
    strings->seed = seed;
    strings->n_chunks = 1; /* Chunk 0 stays empty, so that no string has the ID 0. */
    strings->chunks_capacity = 16;
    strings->chunks = mem_calloc(strings->chunks_capacity, sizeof strings->chunks[0]);
    strings->metadata = mem_calloc(strings->chunks_capacity, sizeof strings->metadata[0]);
    uint32_t size = SMALLEST_CELL;
    for (;;) {
        CHECK(strings->n_classes < STRING_CLASSES);
        strings->classes[strings->n_classes++].cell_bytes = size;
        if (size >= STRING_BYTES_MAX + HEADER)
            break;
        /* Cell sizes grow by four bytes up to 128, and then by about one eighth, so that little space is wasted at the
         * end of a cell. */
        uint32_t step = size < 128 ? STRING_UNIT : size / 8;
        size += (step + STRING_UNIT - 1) / STRING_UNIT * STRING_UNIT;
    }
    table_init(&strings->table, &table_ops, strings);
}

void strings_free(struct strings *strings)
{
    for (uint32_t i = 1; i < strings->n_chunks; i++)
        free(strings->chunks[i]);
    free(strings->chunks);
    free(strings->metadata);
    free(strings->queue);
    table_free(&strings->table);
    memset(strings, 0, sizeof *strings);
}

static uint32_t class_of(const struct strings *strings, size_t bytes)
{
    uint32_t class = bytes <= SMALLEST_CELL ? 0
                     : bytes <= 128         ? (uint32_t)((bytes - SMALLEST_CELL + STRING_UNIT - 1) / STRING_UNIT)
                                            : (128 - SMALLEST_CELL) / STRING_UNIT;
    while (strings->classes[class].cell_bytes < bytes)
        class ++;
    return class;
}

static uint32_t cells_of(const struct strings *strings, uint32_t class)
{
    return STRING_CHUNK_BYTES / strings->classes[class].cell_bytes;
}

static uint32_t new_number(struct strings *strings)
{
    uint32_t chunk = strings->unused;
    if (chunk != 0) {
        strings->unused = strings->metadata[chunk].next;
        strings->n_unused--;
        return chunk;
    }
    if (strings->n_chunks == strings->chunks_capacity) {
        strings->chunks_capacity *= 2;
        strings->chunks = mem_realloc(strings->chunks, strings->chunks_capacity * sizeof strings->chunks[0]);
        strings->metadata = mem_realloc(strings->metadata, strings->chunks_capacity * sizeof strings->metadata[0]);
    }
    CHECK(strings->n_chunks < UINT32_MAX / STRING_CHUNK_UNITS);
    return strings->n_chunks++;
}

static void open_chunk(struct strings *strings, uint32_t chunk)
{
    struct string_chunk *about = &strings->metadata[chunk];
    uint32_t *first = &strings->classes[about->class].open;
    about->prev = 0;
    about->next = *first;
    if (*first != 0)
        strings->metadata[*first].prev = chunk;
    *first = chunk;
}

static void close_chunk(struct strings *strings, uint32_t chunk)
{
    const struct string_chunk *about = &strings->metadata[chunk];
    if (about->prev != 0)
        strings->metadata[about->prev].next = about->next;
    else
        strings->classes[about->class].open = about->next;
    if (about->next != 0)
        strings->metadata[about->next].prev = about->prev;
}

static string_id acquire_cell(struct strings *strings, uint32_t class)
{
    uint32_t chunk = strings->classes[class].open;
    if (chunk == 0) {
        chunk = new_number(strings);
        strings->chunks[chunk] = mem_alloc(STRING_CHUNK_BYTES);
        strings->metadata[chunk] = (struct string_chunk){.class = class};
        open_chunk(strings, chunk);
    }
    struct string_chunk *about = &strings->metadata[chunk];
    string_id id = about->free;
    if (id != 0)
        about->free = string_cell(strings->chunks, id)->next;
    else
        id = chunk * STRING_CHUNK_UNITS + about->fresh++ * (strings->classes[class].cell_bytes / STRING_UNIT);
    if (++about->used == cells_of(strings, class))
        close_chunk(strings, chunk);
    return id;
}

static void drop_chunk(struct strings *strings, uint32_t chunk)
{
    close_chunk(strings, chunk);
    free(strings->chunks[chunk]);
    strings->chunks[chunk] = NULL;
    strings->metadata[chunk].next = strings->unused;
    strings->unused = chunk;
    strings->n_unused++;
}

/* Frees a cell. An empty chunk is kept if no other chunk of its size class has free cells, because the next string of
 * that size would need a new chunk. */
static void release_cell(struct strings *strings, string_id id)
{
    uint32_t chunk = id / STRING_CHUNK_UNITS;
    struct string_chunk *about = &strings->metadata[chunk];
    string_cell(strings->chunks, id)->next = about->free;
    about->free = id;
    if (about->used-- == cells_of(strings, about->class))
        open_chunk(strings, chunk);
    if (about->used == 0 && (about->prev != 0 || about->next != 0))
        drop_chunk(strings, chunk);
}

static string_id find_hashed(const struct strings *strings, struct slice text, uint64_t hash)
{
    string_id id = table_first(&strings->table, hash);
    while (id != 0) {
        const struct string_cell *cell = string_cell(strings->chunks, id);
        if (cell->len == text.len && memcmp(cell->bytes, text.data, text.len) == 0)
            return id;
        id = cell->next;
    }
    return 0;
}

struct table_path strings_path(const struct strings *strings, struct slice text)
{
    return table_path(&strings->table, hash_text(strings, text));
}

string_id strings_find(const struct strings *strings, struct slice text)
{
    return text.len == 0 ? 0 : find_hashed(strings, text, hash_text(strings, text));
}

string_id strings_ref(struct strings *strings, string_id id)
{
    if (id != 0)
        string_cell(strings->chunks, id)->refs++;
    return id;
}

string_id strings_intern(struct strings *strings, struct slice text)
{
    if (text.len == 0)
        return 0;
    CHECK(text.len <= STRING_BYTES_MAX);
    uint64_t hash = hash_text(strings, text);
    string_id id = find_hashed(strings, text, hash);
    if (id != 0)
        return strings_ref(strings, id);
    uint32_t class = class_of(strings, HEADER + text.len);
    id = acquire_cell(strings, class);
    struct string_cell *cell = string_cell(strings->chunks, id);
    *cell = (struct string_cell){.refs = 1, .len = (uint16_t)text.len};
    memcpy(cell->bytes, text.data, text.len);
    table_insert(&strings->table, id, hash);
    return id;
}

static void free_string(struct strings *strings, string_id id)
{
    table_remove(&strings->table, id, hash_item(strings, id));
    release_cell(strings, id);
}

void strings_unref(struct strings *strings, string_id id)
{
    if (id == 0)
        return;
    struct string_cell *cell = string_cell(strings->chunks, id);
    CHECK(cell->refs > 0);
    if (--cell->refs > 0 || cell->queued)
        return;
    if (strings->frozen) {
        ARRAY_GROW(strings->queue, strings->queue_len, strings->queue_capacity);
        strings->queue[strings->queue_len++] = id;
        string_cell(strings->chunks, id)->queued = 1;
    } else {
        free_string(strings, id);
    }
}

void strings_freeze(struct strings *strings)
{
    CHECK(!strings->frozen);
    strings->frozen = true;
}

void strings_thaw(struct strings *strings)
{
    CHECK(strings->frozen);
    strings->frozen = false;
}

void strings_drain(struct strings *strings, uint32_t max)
{
    for (; max > 0 && strings->queue_len > 0 && !strings->frozen; max--) {
        string_id id = strings->queue[--strings->queue_len];
        struct string_cell *cell = string_cell(strings->chunks, id);
        cell->queued = 0;
        if (cell->refs == 0)
            free_string(strings, id);
    }
    if (strings->queue_len == 0 && strings->queue_capacity > 0) {
        free(strings->queue);
        strings->queue = NULL;
        strings->queue_capacity = 0;
    }
}

size_t strings_bytes(const struct strings *strings)
{
    return (size_t)(strings->n_chunks - 1 - strings->n_unused) * STRING_CHUNK_BYTES + table_bytes(&strings->table) +
           strings->queue_capacity * sizeof strings->queue[0];
}
