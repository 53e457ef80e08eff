/* Reserves the ID of an enforcement point for the principal that registered it last, even while no instance is
 * registered. */
#ifndef LAPSE_STORE_ENFORCEMENT_POINT_OWNERS_H
#define LAPSE_STORE_ENFORCEMENT_POINT_OWNERS_H

#include "store/changes/objects.h"

/* Returns true if the principal may register an instance with this ID. */
bool point_owner_allows(const struct store *store, struct slice id, struct slice principal);
/* Returns the principal that has registered this ID, or an empty slice if the store has no record of the ID. */
struct slice point_owner_find(const struct store *store, struct slice id);
/* Reserves the ID for the principal, for LIMIT_POINT_OWNED_MS from now. */
void point_owner_reserve(struct apply *apply, struct slice id, struct slice principal);
/* Called after an instance with this ID was removed. If the ID has a catalog, keeps the ID's reservation and the
 * catalog for another LIMIT_POINT_OWNED_MS. */
void point_owner_left(struct apply *apply, struct slice id);
/* Validates reservations in a snapshot, and removes them when they expire. */
extern const struct object_module point_owner_module;

#endif
