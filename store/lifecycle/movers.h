/* Revokes grants whose users have lost the role, group or eligibility that allowed them (store/policy/basis.h), unless
 * one cause affects too many people. store/grants/mover_queue.h queues the work. */
#ifndef LAPSE_STORE_LIFECYCLE_MOVERS_H
#define LAPSE_STORE_LIFECYCLE_MOVERS_H

#include "store/changes/objects.h"
#include "store/lifecycle/holds.h"

/* Performs one bounded step of work, which revokes at most about `count` grants and examines about twice as many. */
void movers_advance(struct apply *apply, uint32_t count);
/* Restores the position of the scan after a restore. The indexes of grants must be complete. */
void movers_link(struct store *store);
/* Returns the number of mass revocations of movers' grants that an operator has confirmed and that are still in
 * progress under this barrier, or under any barrier if `barrier` is 0. */
uint32_t movers_confirmed(const struct store *store, uint64_t barrier);
/* Handles an operator's confirmation or dismissal of a pending mass revocation of movers' grants. */
extern const struct hold_module movers_hold_module;
/* Validates the queue's objects in a snapshot, and handles their timers. */
extern const struct object_module mover_module;

#endif
