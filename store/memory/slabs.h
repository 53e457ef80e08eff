/* Fixed-size items with u32 addresses, stored in slabs. Item 0 does not exist. A slab is copied before it is changed
 * while a frozen view (a snapshot in progress) reads it. Internal to store/.
 *
 *   items:  1 2 3 ... 30 | 31 ... 61  | ...     slab = item / 31
 *   owner:  [slab 0] [slab 1] [slab 2']         slab 2 was written after the freeze: the owner has a copy,
 *   view:   [slab 0] [slab 1] [slab 2 ]         and the view keeps the original
 *
 * Write the data that views read through slabs_edit(). Links and counts that no view reads may be written in place with
 * slabs_at(). Each item begins with a uint32_t that the owner may use as a link and that views do not read. In a free
 * item, that uint32_t points to the next free item. */
#ifndef LAPSE_STORE_MEMORY_SLABS_H
#define LAPSE_STORE_MEMORY_SLABS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* With this many items, a slab of grants is a few bytes smaller than one page, so it fits any hole that other
 * allocations leave in the heap. With slabs of two pages, a tenth of a node's memory was lost to one-page holes. */
#define SLAB_ITEMS 31u

struct slabs {
    uint8_t **slabs;
    /* For each slab, the value of `generation` (a count of snapshots) when it was allocated or copied. */
    uint32_t *generations;
    uint32_t n_slabs, capacity;
    uint32_t item_size;
    uint32_t n_items; /* Number of items ever used, including item 0. */
    uint32_t free;
    uint32_t generation;
    bool frozen;
    uint8_t **retired; /* The slabs that only the last snapshot view used, which are freed a few at a time. */
    uint32_t n_retired;
};

void slabs_init(struct slabs *slabs, uint32_t item_size);
void slabs_free(struct slabs *slabs);
/* Allocates a zeroed item. */
uint32_t slabs_acquire(struct slabs *slabs);
/* Frees the item and zeroes it, except for the link of the free list. */
void slabs_release(struct slabs *slabs, uint32_t item);
/* Returns the item for changes to data that snapshots contain. If a snapshot in progress reads the slab, the slab is
 * copied first, which invalidates earlier pointers into it. */
void *slabs_edit(struct slabs *slabs, uint32_t item);

/* Returns the item in `directory`, which is the current array of slabs or a snapshot view's copy of it. */
static inline void *slabs_in(uint8_t *const *directory, uint32_t item_size, uint32_t item)
{
    return directory[item / SLAB_ITEMS] + (size_t)(item % SLAB_ITEMS) * item_size;
}

static inline void *slabs_at(const struct slabs *slabs, uint32_t item)
{
    return slabs_in(slabs->slabs, slabs->item_size, item);
}

/* Returns a copy of the array of slabs for a snapshot. Those slabs do not change, except for each item's leading link
 * field, until the copy is passed to slabs_thaw(). */
uint8_t **slabs_freeze(struct slabs *slabs);
void slabs_thaw(struct slabs *slabs, uint8_t **frozen, uint32_t n_slabs);
/* Frees at most `max` of the slabs that only a finished snapshot view used. */
void slabs_drain(struct slabs *slabs, uint32_t max);

size_t slabs_bytes(const struct slabs *slabs);

#endif
