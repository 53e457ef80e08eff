/* The points, barriers and sessions of a frozen view (a snapshot in progress), and the functions that write them.
 * Internal to store/.
 *
 * The view has copies of four slab directories. The store copies a block of receipts before changing it. */
#ifndef LAPSE_STORE_SNAPSHOT_VIEW_POINTS_H
#define LAPSE_STORE_SNAPSHOT_VIEW_POINTS_H

#include "base/wire.h"
#include "store/state/internal.h"

struct frozen_slabs {
    uint8_t **directory;
    uint32_t item_size, n_slabs, n_items;
};

/* An item with its sort key, which is the revision or, for sessions, the ID. */
struct sorted_item {
    uint64_t revision;
    struct random_id id;
    uint32_t item;
};

/* One snapshot record of receipts. */
struct receipt_batch {
    uint32_t barrier; /* The barrier's item. */
    uint32_t first;   /* Position of the first entry in the barrier's block. */
};

struct points_view {
    struct frozen_slabs points, barriers, receipt_lists, sessions;
    uint32_t n_points, n_barriers, n_sessions, n_batches;
    struct sorted_item *sorted_points, *sorted_barriers, *sorted_sessions;
    struct receipt_batch *batches;
};

/* Call points_view_freeze() and points_view_thaw() on the store's thread. */
void points_view_freeze(struct points_view *view, struct store *store);
void points_view_thaw(struct points_view *view, struct store *store);

/* Call this function once on the reader's thread, before anything is written. It also sets the view's record counts. */
void points_view_sort(struct points_view *view);
void points_view_put_point(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                           struct wire_writer *writer);
void points_view_put_barrier(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                             struct wire_writer *writer);
void points_view_put_receipts(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                              struct wire_writer *writer);
void points_view_put_session(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                             struct wire_writer *writer);

#endif
