/* Revokes grants that have lost their basis (store/policy/basis.h), unless one cause affects too many people.
 * store/grants/mover_queue.h queues the work. */
#ifndef LAPSE_STORE_LIFECYCLE_MOVERS_H
#define LAPSE_STORE_LIFECYCLE_MOVERS_H

#include "store/changes/objects.h"
#include "store/lifecycle/holds.h"

/* Performs one slice of work, which revokes at most about `count` grants and examines about twice as many. */
void movers_advance(struct apply *apply, uint32_t count);
/* Restores the position of the scan after a restore. The indexes of grants must be complete. */
void movers_link(struct store *store);
/* Returns the number of confirmed holds of movers that are in progress under this barrier, or under any barrier if
 * `barrier` is 0. */
uint32_t movers_confirmed(const struct store *store, uint64_t barrier);
/* Confirms and dismisses holds of movers. */
extern const struct hold_module movers_hold_module;
/* Validates the queue's objects in a snapshot, and handles their timers. */
extern const struct object_module mover_module;

#endif
