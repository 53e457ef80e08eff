/* Fixed-size items addressed by u32, in slabs; item 0 doesn't exist. A slab is copied before it changes while a frozen
 * view still reads it. Internal to store/.
 *
 *   items:  1 2 3 ... 30 | 31 ... 61  | ...     slab = item / 31
 *   owner:  [slab 0] [slab 1] [slab 2']         slab 2 was written after the freeze: the owner has a copy,
 *   view:   [slab 0] [slab 1] [slab 2 ]         the view keeps the original
 *
 * What a view reads is written through slabs_edit(). Links, counts and the like, which no view reads, may be written in
 * place with slabs_at(). An item begins with a uint32_t for the owner's use (a link; views don't read it); in a free
 * item it is the chain of free ones. */
#ifndef LAPSE_STORE_MEMORY_SLABS_H
#define LAPSE_STORE_MEMORY_SLABS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* For grants this makes one page less a few bytes. So they fill any hole that others leave in the heap: with two pages a
 * slab, a tenth of a node's memory was holes of one. */
#define SLAB_ITEMS 31u

struct slabs {
    uint8_t **slabs;
    uint32_t *generations; /* at which each slab was made or copied */
    uint32_t n_slabs, capacity;
    uint32_t item_size;
    uint32_t n_items; /* ever used, item 0 included */
    uint32_t free;
    uint32_t generation;
    bool frozen;
    uint8_t **retired; /* what the last view left behind, freed a few at a time */
    uint32_t n_retired;
};

void slabs_init(struct slabs *slabs, uint32_t item_size);
void slabs_free(struct slabs *slabs);
/* A zeroed item. */
uint32_t slabs_take(struct slabs *slabs);
/* Zeroes the item, but for the chain of free ones. */
void slabs_give(struct slabs *slabs, uint32_t item);
/* The item, for writing what views read: copies its slab first if a view reads that. Earlier pointers into the slab are
 * no longer valid. */
void *slabs_edit(struct slabs *slabs, uint32_t item);

/* The item in the present directory, or in a frozen copy of it. */
static inline void *slabs_in(uint8_t *const *directory, uint32_t item_size, uint32_t item)
{
    return directory[item / SLAB_ITEMS] + (size_t)(item % SLAB_ITEMS) * item_size;
}

static inline void *slabs_at(const struct slabs *slabs, uint32_t item)
{
    return slabs_in(slabs->slabs, slabs->item_size, item);
}

/* A copy of the directory. Its slabs stay as they are, but for links, until slabs_thaw() takes it back. */
uint8_t **slabs_freeze(struct slabs *slabs);
void slabs_thaw(struct slabs *slabs, uint8_t **frozen, uint32_t n_slabs);
/* Frees at most `max` of the slabs that only the view held. */
void slabs_drain(struct slabs *slabs, uint32_t max);

size_t slabs_bytes(const struct slabs *slabs);

#endif
