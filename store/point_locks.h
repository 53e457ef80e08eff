/* Finds the locks that an enforcement point may have missed on its own ID.
 *
 * The store keeps no lifted lock for a point (store/identity/lifted_locks.h). The lock's barrier serves as that record,
 * and lasts for as long as a query of the lock's outcome can succeed. Call this function on the store's thread. */
#ifndef LAPSE_STORE_POINT_LOCKS_H
#define LAPSE_STORE_POINT_LOCKS_H

#include "base/bytes.h"

struct store;

/* Returns a revision that the point must have received in order to keep its sessions, or 0. It follows the end of each
 * locked instance that had the point's `id`, or whose sessions a scan of its encoded `locations` could adopt. */
uint64_t store_point_locked_until(const struct store *store, struct slice principal, struct slice id,
                                  struct slice locations);

#endif
