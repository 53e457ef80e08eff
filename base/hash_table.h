/* Hash tables: uthash (https://troydhanson.github.io/uthash/userguide.html) with a keyed hash function. Include this
 * header instead of <uthash.h>.
 *
 * A table is a pointer to its first item, or NULL if it is empty. Iteration follows the order of insertion, so no
 * behaviour depends on the hash key and simulations are reproducible. Keys are compared as bytes, so a struct that is
 * used as a key must have no padding. A table needs external synchronization if threads share it.
 *
 * The store (store/memory/table.h) and the guard's lock-free cache have their own tables. */
#ifndef LAPSE_BASE_HASH_TABLE_H
#define LAPSE_BASE_HASH_TABLE_H

#include "base/bytes.h"

/* Returns the hash of `bytes` under a random secret of this process (XXH3 with a 192-byte secret), so that a client
 * cannot compute collisions in advance. XXH3 is not a cryptographic function, so never store or send the result. Any
 * thread may call this. */
uint64_t hash_keyed(struct slice bytes);

#define HASH_FUNCTION(key, len, hash) ((hash) = (unsigned)hash_keyed(slice_of(key, len)))
#define uthash_malloc(size) mem_alloc(size)

/* A table stops growing at this number of buckets (8 MiB). uthash rehashes all items whenever one bucket is full, which
 * also happens by chance while items are replaced. For a million items, that would block an event loop for longer than
 * an election timeout. */
#define HASH_TABLE_BUCKETS_MAX (1u << 19)
#define uthash_expand_fyi(table) ((table)->noexpand |= (table)->num_buckets >= HASH_TABLE_BUCKETS_MAX)
#include <uthash.h>

/* A table grows when a bucket has this many items. uthash's default of 10 leaves two to four items per bucket, and a
 * lookup in a large table has a cache miss for each of them. A smaller value also lets a large table reach its final
 * size while a rehash is still cheap. */
#undef HASH_BKT_CAPACITY_THRESH
#define HASH_BKT_CAPACITY_THRESH 6U

#endif
