/* Keeps lifted locks for the enforcement points that may have missed them.
 *
 * A point that keeps its sessions without a lease can be disconnected for the whole life of a lock. Its next report
 * resolves its exposure, which turns the lock's outcome into success. The point's snapshot therefore includes the
 * lifted lock, and the point terminates the affected sessions before it reports. */
#ifndef LAPSE_STORE_IDENTITY_LIFTED_LOCKS_H
#define LAPSE_STORE_IDENTITY_LIFTED_LOCKS_H

#include "store/changes/objects.h"

/* Keeps a copy of a lock that is being lifted, unless all points have enforced it. Overwrites store->scratch. */
void lifted_locks_keep(struct apply *apply, struct lock lock);
/* Validates lifted locks in a snapshot, and removes them when no session from before the lock can be open. */
extern const struct object_module lifted_lock_module;

#endif
