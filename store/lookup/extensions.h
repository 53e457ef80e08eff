/* Extensions: grants that go on where others end. Internal to store/.
 *
 *   first grant   |=============|
 *   extension        |==================|        approved while the first is active, for the same subject, resource
 *   the next one              |=================|    and actions; each ends later than the one before
 *                 ^ access_began_ms of both
 *
 * Together they are one access: a policy's longest time counts from its beginning, its number of grants at a time counts
 * it once, and whoever revokes or completes one of its grants ends them all. Only the clock ends them one by one. */
#ifndef LAPSE_STORE_LOOKUP_EXTENSIONS_H
#define LAPSE_STORE_LOOKUP_EXTENSIONS_H

#include "store/grants/transition.h"
#include "store/limits.h"

/* Completes a request that names the grant it `extends` with that grant's terms. NOT_FOUND, PERMISSION_DENIED,
 * FAILED_PRECONDITION or OUT_OF_RANGE when the grant can't be extended, or not by this caller or for so long. */
lapse_result extension_fill(struct apply *apply, struct grant *terms) LAPSE_MUST_USE;
/* For a new grant: makes it known to the grant that it extends, if there is one. */
void extension_link(struct store *store, struct grant_id extends, uint32_t slot);

/* The latest request to extend the grant in `slot`, whatever became of it; 0: none, or it has left. */
uint32_t extension_next(const struct store *store, uint32_t slot);
/* What the grant in `slot` extends; 0: nothing, or it has left. */
uint32_t extension_previous(const struct store *store, uint32_t slot);

/* The other grants of the same access that are live, undecided ones included. Returns how many. */
uint32_t extension_others(const struct apply *apply, uint32_t slot, uint32_t others[LIMIT_EXTENSIONS]);

#endif
