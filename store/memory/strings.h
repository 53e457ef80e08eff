/* Interned, reference-counted strings. Equal strings are stored once and have the same u32 ID. Internal to store/.
 *
 *   id = chunk * 16384 + unit;   bytes at chunks[chunk] + unit * 4
 *
 * A chunk (64 KiB) is divided into cells of one size and never moves, so a frozen view (a snapshot in progress) needs
 * only a copy of the chunk directory. While a view exists, strings that lose their last reference are queued. The
 * queued strings are freed a few at a time after the view is released, so that the release causes no pause.
 *
 * A chunk is freed when its last cell is freed, because otherwise only strings of the same size could reuse its
 * memory. */
#ifndef LAPSE_STORE_MEMORY_STRINGS_H
#define LAPSE_STORE_MEMORY_STRINGS_H

#include "base/bytes.h"
#include "proto/grant/grant.h"
#include "store/memory/table.h"

typedef uint32_t string_id; /* 0 is the empty string. */

#define STRING_CHUNK_BYTES 65536u
#define STRING_UNIT 4u
#define STRING_CHUNK_UNITS (STRING_CHUNK_BYTES / STRING_UNIT)
/* The longest string is the shared part of a grant's parameters: 16 labels, 16 actions, 8 networks, a binding, four
 * steps, a basis, and the attributes in that part (field 8 and above in proto/model.ini), each with its tag and
 * length. */
#define SHARED_STRING_BYTES(name, max, number, ...) +((number) >= 8 ? (max) + 6 : 0)
#define SHARED_NUMBER_BYTES(...) +8
#define STRING_BYTES_MAX (11400u GRANT_STRINGS(SHARED_STRING_BYTES) GRANT_NUMBERS(SHARED_NUMBER_BYTES))
#define STRING_CLASSES 80u

/* `len` and `bytes` are constant while the string exists. Only the store's thread accesses the other members. */
struct string_cell {
    uint32_t refs : 31;
    /* The string lost its last reference during a snapshot, and is queued to be freed afterwards. */
    uint32_t queued : 1;
    uint32_t next; /* Link in the hash chain or in the free list. */
    uint16_t len;
    uint8_t bytes[];
};
_Static_assert(offsetof(struct string_cell, bytes) == 10, "the cell header must stay small");

/* The metadata of a chunk. `used` cells are allocated now, and `fresh` cells have ever been allocated. */
struct string_chunk {
    string_id free; /* Head of the list of freed cells. */
    uint16_t used, fresh;
    uint32_t class;
    uint32_t prev,
        next; /* Links in the class's list of chunks with free cells. `next` also links the unused chunk numbers. */
};

struct strings {
    uint8_t **chunks;
    struct string_chunk *metadata; /* The metadata of each chunk. */
    uint32_t unused;               /* The first chunk number that can be reused. */
    uint32_t n_unused;
    uint32_t n_chunks, chunks_capacity;
    uint64_t seed;
    struct table table;
    struct {
        uint32_t cell_bytes;
        uint32_t open; /* The first chunk with free cells, or 0. */
    } classes[STRING_CLASSES];
    uint32_t n_classes;
    bool frozen;
    string_id *queue;
    size_t queue_len, queue_capacity;
};

void strings_init(struct strings *strings, uint64_t seed);
void strings_free(struct strings *strings);

/* Returns the ID of `text` and adds a reference. The length must be at most STRING_BYTES_MAX. */
string_id strings_intern(struct strings *strings, struct slice text);
/* Adds a reference to a string that already has one. */
string_id strings_ref(struct strings *strings, string_id id);
/* Returns the ID without adding a reference, or 0 if the string is not interned. */
string_id strings_find(const struct strings *strings, struct slice text);
/* Starts prefetching for a later strings_intern(text) or strings_find(text). */
struct table_path strings_path(const struct strings *strings, struct slice text);
void strings_unref(struct strings *strings, string_id id);

void strings_freeze(struct strings *strings);
void strings_thaw(struct strings *strings);
/* Frees at most `max` of the strings that were kept for a snapshot in progress. */
void strings_drain(struct strings *strings, uint32_t max);

size_t strings_bytes(const struct strings *strings);

static inline struct string_cell *string_cell(uint8_t *const *chunks, string_id id)
{
    return (struct string_cell *)(void *)(chunks[id / STRING_CHUNK_UNITS] +
                                          (size_t)(id % STRING_CHUNK_UNITS) * STRING_UNIT);
}

/* Returns the string in the store's directory of chunks, or in a view's copy of it. */
static inline struct slice string_at(uint8_t *const *chunks, string_id id)
{
    if (id == 0)
        return (struct slice){0};
    const struct string_cell *cell = string_cell(chunks, id);
    return slice_of(cell->bytes, cell->len);
}

#endif
