/* The internals of the cache. Only its reader (guard_find.c), its writer (guard_cache.c) and its test use them. */
#ifndef LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_TABLE_H
#define LAPSE_CLIENT_LIB_GUARD_VIEW_GUARD_TABLE_H

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "client/lib/guard/view/guard_cache.h"

/* A bucket has 16 bytes, so it never spans two cache lines. */
struct guard_bucket {
    _Atomic(uint64_t) filter; /* One bit for each hash that may be in the chain. Bits of removed entries stay set. */
    _Atomic(struct guard_entry *) head;
};

struct guard_table {
    struct guard_garbage garbage;
    uint64_t mask;
    uint32_t links; /* Selects which of each entry's two chain links this table uses. */
    struct guard_bucket buckets[];
};

struct guard_record;

struct guard_cache {
    uint64_t seed;
    _Atomic(struct guard_table *) table;
    /* Only the writer uses the remaining members. */
    struct guard_reaper *reaper;
    bool shared;
    struct guard_record **by_id; /* Hash table with chaining. */
    uint32_t id_mask;
    uint32_t n_records; /* Number of records, including the placeholders for parent grants that have not arrived. */
    uint32_t n_visible, grants_max;
    uint32_t n_known; /* Number of grants, visible or not. */
    uint64_t refused;
    struct guard_garbage garbage;
};

static inline uint64_t guard_hash_subject(uint64_t seed, struct slice subject)
{
    return XXH3_64bits_withSeed(subject.data, subject.len, seed);
}

/* Hashes a resource that is a path. */
static inline uint64_t guard_hash_path(uint64_t subject, struct slice path)
{
    return XXH3_64bits_withSeed(path.data, path.len, subject);
}

/* Hashes a subtree pattern. `prefix` is the pattern up to and including its last slash, and may be empty. */
static inline uint64_t guard_hash_below(uint64_t subject, struct slice prefix)
{
    return XXH3_64bits_withSeed(prefix.data, prefix.len, ~subject);
}

static inline uint64_t guard_hash_token(uint64_t seed, struct slice sha256)
{
    return XXH3_64bits_withSeed(sha256.data, sha256.len, ~seed);
}

static inline uint32_t guard_hash_tag(uint64_t hash)
{
    return (uint32_t)(hash >> 32);
}

static inline uint64_t guard_filter_bit(uint64_t hash)
{
    return 1ULL << (hash >> 58);
}

#endif
