/* Finds registered enforcement points, and maintains the index of which principal owns each point ID
 * (store/enforcement/point_owners.h). */
#ifndef LAPSE_STORE_LOOKUP_POINT_LOOKUP_H
#define LAPSE_STORE_LOOKUP_POINT_LOOKUP_H

#include "store/state/apply.h"

/* Returns true if `item` is not 0 and refers to a registered instance. */
bool points_is_registered(const struct store *store, uint32_t item);
/* Returns true if an instance with this ID is registered. */
bool points_has_registered(const struct store *store, struct slice id);
/* Finds the instance that sent the command. Returns ABORTED if it is not registered, and PERMISSION_DENIED if the
 * caller does not own it. */
lapse_result points_find_reporter(struct apply *apply, uint32_t *point) LAPSE_MUST_USE;
/* Returns the owner object that an element of the index refers to. */
const struct object *point_owner_of(uint64_t value);
/* Compares an element of the index with the owner object `key`: by principal, then by expiry, then by ID. */
bool point_owner_is_before(uint64_t value, const void *key);
/* Adds an owner that was put into the object table. */
void point_owner_index_add(struct store *store, const struct object *owner);
/* Removes an owner before it is removed from the object table. */
void point_owner_index_remove(struct store *store, const struct object *owner);
/* Updates the index after an instance with this ID was registered or removed. */
void point_owner_follow(struct store *store, struct slice id);
/* Returns true if the principal or prefix `member` owns enforcement points and each has a catalog. Points that are not
 * registered at present count, too. */
bool point_owners_have_catalogs(const struct store *store, struct slice member);

#endif
