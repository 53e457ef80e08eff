/* Interned, reference-counted strings: equal bytes are kept once and have one u32 as their id. Internal to store/.
 *
 *   id = chunk * 16384 + unit;   bytes at chunks[chunk] + unit * 4
 *
 * A chunk (64 KiB) is cut into cells of one size and never moves: a frozen view needs no more than a copy of the chunk
 * directory. While frozen, strings that lose their last reference are queued, and freed a few at a time after the thaw,
 * so that ending a view causes no pause.
 *
 * A chunk is freed with its last cell: otherwise only strings of the same size could use its memory. */
#ifndef LAPSE_STORE_MEMORY_STRINGS_H
#define LAPSE_STORE_MEMORY_STRINGS_H

#include "base/bytes.h"
#include "proto/grant/grant.h"
#include "store/memory/table.h"

typedef uint32_t string_id; /* 0: the empty string */

#define STRING_CHUNK_BYTES 65536u
#define STRING_UNIT 4u
#define STRING_CHUNK_UNITS (STRING_CHUNK_BYTES / STRING_UNIT)
/* The longest string is the shared part of a grant's terms: 16 labels, 16 actions, 8 networks, a binding, four steps, a
 * basis, and the attributes in that part (field 8 and above: proto/model.ini), each with its tag and length. */
#define SHARED_STRING_BYTES(name, max, number, ...) +((number) >= 8 ? (max) + 6 : 0)
#define SHARED_NUMBER_BYTES(...) +8
#define STRING_BYTES_MAX (11400u GRANT_STRINGS(SHARED_STRING_BYTES) GRANT_NUMBERS(SHARED_NUMBER_BYTES))
#define STRING_CLASSES 80u

/* `len` and `bytes` are constant while the string lives; only the owner's thread touches the rest. */
struct string_cell {
    uint32_t refs : 31;
    uint32_t queued : 1; /* on the list of strings to look at after the thaw */
    uint32_t next;       /* in the hash chain; in the free list when free */
    uint16_t len;
    uint8_t bytes[];
};
_Static_assert(offsetof(struct string_cell, bytes) == 10, "most strings are short");

/* Of a chunk's cells, `used` are taken now, and `fresh` have ever been taken. */
struct string_chunk {
    string_id free; /* the first of those given back; they are chained */
    uint16_t used, fresh;
    uint32_t class;
    uint32_t prev,
        next; /* among the class's open chunks, which have room; `next` also among the numbers to use again */
};

struct strings {
    uint8_t **chunks;
    struct string_chunk *about; /* each chunk */
    uint32_t unused;            /* the first number whose chunk has gone */
    uint32_t n_unused;
    uint32_t n_chunks, chunks_capacity;
    uint64_t seed;
    struct table table;
    struct {
        uint32_t cell_bytes;
        uint32_t open; /* the first chunk that has room; 0: none */
    } classes[STRING_CLASSES];
    uint32_t n_classes;
    bool frozen;
    string_id *queue;
    size_t queue_len, queue_capacity;
};

void strings_init(struct strings *strings, uint64_t seed);
void strings_free(struct strings *strings);

/* The id of `text` (at most STRING_BYTES_MAX), with one more reference. */
string_id strings_intern(struct strings *strings, struct slice text);
/* One more reference to a string that has one. */
string_id strings_ref(struct strings *strings, string_id id);
/* The id without a reference, 0 when nobody holds the string. */
string_id strings_find(const struct strings *strings, struct slice text);
/* Prefetches for a strings_intern(text) or strings_find(text) to come. */
struct table_path strings_path(const struct strings *strings, struct slice text);
void strings_unref(struct strings *strings, string_id id);

void strings_freeze(struct strings *strings);
void strings_thaw(struct strings *strings);
/* Frees at most `max` of the strings that were kept for a view. */
void strings_drain(struct strings *strings, uint32_t max);

size_t strings_bytes(const struct strings *strings);

static inline struct string_cell *string_cell(uint8_t *const *chunks, string_id id)
{
    return (struct string_cell *)(void *)(chunks[id / STRING_CHUNK_UNITS] +
                                          (size_t)(id % STRING_CHUNK_UNITS) * STRING_UNIT);
}

/* In the store's directory of chunks, or in the copy that a view holds. */
static inline struct slice string_at(uint8_t *const *chunks, string_id id)
{
    if (id == 0)
        return (struct slice){0};
    const struct string_cell *cell = string_cell(chunks, id);
    return slice_of(cell->bytes, cell->len);
}

#endif
