/* Changes the stored barriers, and maintains their limits, their lists, the store's digest and the copies for a
 * snapshot in progress. The rules are in store/enforcement/barrier_steps.c.
 *
 * barrier_insert(), barrier_set_points() and barrier_put_receipt() each start a change, during which the store's digest
 * omits the barrier. barrier_commit() finishes the change. A new barrier's ID is the store's revision. Its points are
 * the first `n_points` items of `barriers.matched`. If there is no capacity for them, the barrier is untracked. */
#ifndef LAPSE_STORE_CHANGES_BARRIER_STORAGE_H
#define LAPSE_STORE_CHANGES_BARRIER_STORAGE_H

#include "store/state/internal.h"

/* Inserts the barrier of the grant in `slot`, and returns its item. The barrier is open if it waits for points. */
uint32_t barrier_insert(struct store *store, uint32_t slot, uint32_t grants, uint32_t n_points, int64_t now_ms);
/* Inserts an open barrier whose revision and points are not known yet. This change needs no barrier_commit(). */
void barrier_insert_unfinished(struct store *store, struct grant_id grant, struct slice scope, struct slice selector,
                               int64_t now_ms);
/* Makes an unfinished barrier wait for confirmations of the store's revision. Returns false if it waits for none. */
bool barrier_set_points(struct store *store, uint32_t item, uint64_t grants, uint32_t n_points);
/* Stores a receipt in the entry that barrier_find_waiting() has returned. */
void barrier_put_receipt(struct store *store, uint32_t item, const struct receipt_entry *waiting,
                         const struct receipt *receipt);

/* During a change: records that a point that only checks access may have admitted the revoked access. */
void barrier_mark_check_only(struct store *store, uint32_t item);
/* During a change: marks the receipts that no event contains yet as emitted, and returns their positions in ascending
 * order. The positions are valid until barrier_commit(). */
const uint32_t *barrier_mark_emitted(struct store *store, uint32_t item);
/* During a change: marks an open barrier as completed. `revision` is that of its final event, or the revision after
 * which there is nothing to wait for. */
void barrier_mark_completed(struct store *store, uint32_t item, uint64_t revision, int64_t now_ms);
/* Finishes a change. `outcome` is OUTCOME_PENDING for a barrier that is open or untracked. */
void barrier_commit(struct store *store, uint32_t item, enum outcome outcome);

/* Removes at most `max` barriers whose retention period is over. */
void barriers_evict(struct store *store, uint32_t max, int64_t now_ms);

/* A restore also builds receipt lists with the next three functions. */

/* Adds the barrier to `point_locks` if it belongs there. Call it once, when its receipt list has the selector. */
void barrier_index_selector(struct store *store, uint32_t item);
/* Initializes the entry at `position` to wait for the point with this item. */
void receipt_list_add_point(struct store *store, struct receipt_list *receipts, uint32_t position, uint32_t point);
/* Stores a receipt of barrier `receipt->barrier` in the waiting entry at `position`. */
void receipt_list_put(struct store *store, struct receipt_list *receipts, uint32_t position,
                      const struct receipt *receipt, bool is_emitted);

#endif
