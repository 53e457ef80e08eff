/* An index of eligibilities by member, derived from the eligibility objects.
 *
 *   principal --> members equal to its name        one lookup
 *             --> prefixes that match its name     one lookup for each prefix length in use
 *
 * A lookup yields candidates, which principal_matches() confirms. */
#ifndef LAPSE_STORE_LOOKUP_ELIGIBILITY_INDEX_H
#define LAPSE_STORE_LOOKUP_ELIGIBILITY_INDEX_H

#include "proto/policy/eligibility.h"
#include "store/state/internal.h"

/* The callback of eligibility_each_of(). It must not change the store. */
typedef void (*eligibility_visit)(void *arg, const struct object *object, const struct eligibility *eligibility);

/* The position of the scan that completes a campaign. The position is a cache, not replicated state. All eligibilities
 * from `name` on have been examined. */
struct campaign_progress {
    uint64_t revision; /* The campaign's revision. */
    uint32_t len;      /* Length of `name`; 0 before the scan starts. */
    uint8_t name[LIMIT_POLICY];
};

/* Frees the index. */
void eligibility_free(struct store *store);
/* Returns the memory usage of the index in bytes. */
size_t eligibility_bytes(const struct store *store);
/* Decodes a stored eligibility. Its slices point into the object. */
struct eligibility eligibility_of(const struct object *object);
/* Adds an eligibility that was put into the object table. */
void eligibility_index_add(struct store *store, const struct object *object);
/* Removes an eligibility before it is removed from the object table. */
void eligibility_index_remove(struct store *store, const struct object *object);
/* Returns the store's scan position, which the caller may update. */
struct campaign_progress *eligibility_index_progress(struct store *store);
/* Calls `visit` for each eligibility whose member matches the principal. The order differs between nodes, so the result
 * must not depend on the order. */
void eligibility_each_of(const struct store *store, struct slice principal, eligibility_visit visit, void *arg);

#endif
