/* A hash table of u32 items that grows by one bucket at a time (linear hashing, Litwin 1980), so that no insert has to
 * rehash all items. Internal to store/.
 *
 * The items are stored elsewhere. The table calls their owner to get an item's hash and the address of its chain link.
 * Item 0 does not exist. Each store hashes with a secret seed, so that an attacker cannot choose colliding keys. The
 * table never shrinks: its buckets use two bytes per item of its peak size. */
#ifndef LAPSE_STORE_MEMORY_TABLE_H
#define LAPSE_STORE_MEMORY_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TABLE_SEGMENT 2048u /* Buckets per segment (8 KiB). */

struct table_ops {
    uint64_t (*hash)(const void *owner, uint32_t item);
    uint32_t *(*next)(const void *owner, uint32_t item);
    /* Returns the address of the data that `hash` reads, for prefetching, if that data is not next to the item's
     * link. */
    const void *(*key)(const void *owner, uint32_t item);
};

struct table {
    const struct table_ops *ops;
    const void *owner;
    uint32_t **segments;
    uint32_t segments_capacity;
    uint32_t n_buckets; /* `low` plus the number of buckets split so far. */
    uint32_t low;       /* The greatest power of two that does not exceed n_buckets. */
    uint32_t n_items;
};

void table_init(struct table *table, const struct table_ops *ops, const void *owner);
void table_free(struct table *table);
/* Returns the first item of the chain for `hash`. The caller follows the links and compares the keys. */
uint32_t table_first(const struct table *table, uint64_t hash);
/* Prefetch state for a later lookup. A lookup mostly waits for memory, and each step depends on the previous load.
 * table_path() prefetches the bucket. Each table_path_step(), which the caller interleaves with other work, prefetches
 * one more item of the chain. The table must not change before the last step. */
struct table_path {
    const struct table *table;
    uint64_t hash;
    uint32_t item;
    bool begun;
};
struct table_path table_path(const struct table *table, uint64_t hash);
void table_path_step(struct table_path *path);
void table_insert(struct table *table, uint32_t item, uint64_t hash);
/* `item` must be in the table. */
void table_remove(struct table *table, uint32_t item, uint64_t hash);
size_t table_bytes(const struct table *table);

#endif
