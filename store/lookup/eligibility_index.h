/* Which eligibilities a principal has: derived from the objects, for requests and offboardings. Internal to store/.
 *
 *   principal --> its names --> members that are one of them          one look-up a name
 *                           --> prefixes that one of them begins with  one look-up a length that is in use
 *
 * A user's names are "user:NAME" and "spiffe://DOMAIN/user/NAME" in any domain, so the domain is no part of a key. What
 * is found is a candidate: principal_matches() decides. */
#ifndef LAPSE_STORE_LOOKUP_ELIGIBILITY_INDEX_H
#define LAPSE_STORE_LOOKUP_ELIGIBILITY_INDEX_H

#include "proto/policy/eligibility.h"
#include "store/changes/governance.h"

/* The eligibility that an object holds; its slices lie in the object. */
struct eligibility eligibility_of(const struct object *object);

void eligibility_index_add(struct store *store, const struct object *object);
void eligibility_index_remove(struct store *store, const struct object *object);

/* Calls `visit` for each eligibility whose member matches the principal. The order is arbitrary, and the result must
 * not depend on it. `visit` must change nothing. */
typedef void (*eligibility_visit)(void *arg, const struct object *object, const struct eligibility *eligibility);
void eligibility_each_of(const struct store *store, struct slice principal, eligibility_visit visit, void *arg);

/* How far the campaign that is ending has come. It saves work and isn't state: everything from this name on has been
 * looked at. */
struct campaign_progress {
    uint64_t revision; /* of the campaign */
    uint32_t len;      /* 0: nothing yet */
    uint8_t name[LIMIT_POLICY];
};
struct campaign_progress *eligibility_index_progress(struct store *store);

#endif
