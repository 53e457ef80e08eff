/* With the feature small-store, the seed draws the store's capacities and its retention, down to a few entries and a
 * second. A run then reaches the limits that a real cluster reaches after a million grants or an hour. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_SMALL_STORE_H
#define LAPSE_TESTS_SIM_SYSTEM_SMALL_STORE_H

#include "store/store.h"
#include "tests/sim/system/world.h"

/* Draws the limits. Call it before the first store is created. */
void small_store_draw(void);
/* Returns the number of ended grants that the store keeps, or 0 if that limit has the product's default. */
uint32_t small_store_get_ended_grants_max(void);
/* Returns whether the store has as many live grants as it can hold, so that it must reject a request. */
bool small_store_is_full(void);
/* Returns whether `store` has more ended grants than the drawn capacities allow. */
bool small_store_must_trim(const struct store *store);
/* Returns whether the store must assume that the drawn limits have removed some ended grant. */
bool small_store_may_lack_grants(void);
/* Returns whether the store may assume that a capacity has removed a grant that ended since this true time. */
bool small_store_may_have_trimmed(int64_t since_us);
/* Returns whether the drawn limits may have removed a grant or a barrier that ended at the true time `ended_us`. */
bool small_store_may_have_removed(int64_t ended_us);
/* Returns whether the drawn limits may have evicted the request key of the command at `revision` before
 * `later_revision`, so that a late attempt of that command takes effect again (G1). */
bool small_store_may_have_evicted_key(uint64_t revision, uint64_t later_revision);

#endif
