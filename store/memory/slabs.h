/* Fixed-size items with u32 addresses, stored in slabs. Item 0 does not exist. A slab is copied before it is changed
 * while a frozen view reads it. Internal to store/.
 *
 *   items:  1 2 3 ... 30 | 31 ... 61  | ...     slab = item / 31
 *   owner:  [slab 0] [slab 1] [slab 2']         slab 2 was written after the freeze: the owner has a copy,
 *   view:   [slab 0] [slab 1] [slab 2 ]         and the view keeps the original
 *
 * Write the data that views read through slabs_edit(). Links and counts that no view reads may be written in place with
 * slabs_at(). Each item begins with a uint32_t that the owner may use as a link and that views do not read. In a free
 * item it links the free list. */
#ifndef LAPSE_STORE_MEMORY_SLABS_H
#define LAPSE_STORE_MEMORY_SLABS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A slab of grants is then a few bytes smaller than one page, so it fits any hole that other allocations leave in the
 * heap. With slabs of two pages, a tenth of a node's memory was lost to one-page holes. */
#define SLAB_ITEMS 31u

struct slabs {
    uint8_t **slabs;
    uint32_t *generations; /* The generation in which each slab was allocated or copied. */
    uint32_t n_slabs, capacity;
    uint32_t item_size;
    uint32_t n_items; /* Number of items ever used, including item 0. */
    uint32_t free;
    uint32_t generation;
    bool frozen;
    uint8_t **retired; /* The slabs of the last view, which are freed a few at a time. */
    uint32_t n_retired;
};

void slabs_init(struct slabs *slabs, uint32_t item_size);
void slabs_free(struct slabs *slabs);
/* Allocates a zeroed item. */
uint32_t slabs_acquire(struct slabs *slabs);
/* Frees the item and zeroes it, except for the link of the free list. */
void slabs_release(struct slabs *slabs, uint32_t item);
/* Returns the item for changes that views could see. If a view reads the slab, it is copied first, which invalidates
 * earlier pointers into it. */
void *slabs_edit(struct slabs *slabs, uint32_t item);

/* Returns the item in the current directory or in a frozen copy of it. */
static inline void *slabs_in(uint8_t *const *directory, uint32_t item_size, uint32_t item)
{
    return directory[item / SLAB_ITEMS] + (size_t)(item % SLAB_ITEMS) * item_size;
}

static inline void *slabs_at(const struct slabs *slabs, uint32_t item)
{
    return slabs_in(slabs->slabs, slabs->item_size, item);
}

/* Returns a copy of the directory. Its slabs do not change, except for links, until it is passed to slabs_thaw(). */
uint8_t **slabs_freeze(struct slabs *slabs);
void slabs_thaw(struct slabs *slabs, uint8_t **frozen, uint32_t n_slabs);
/* Frees at most `max` of the slabs that only the view held. */
void slabs_drain(struct slabs *slabs, uint32_t max);

size_t slabs_bytes(const struct slabs *slabs);

#endif
