/* The table of exposures and its limits (E6). See docs/design/exposures.md.
 *
 * An exposure is an object with the name "PRINCIPAL POINT-HASH ID". The exposures of one principal, and of one of its
 * enforcement points, are therefore adjacent, and the oldest comes first. Functions take an exposure's position in that
 * order. Opening or resolving an exposure shifts the positions of the exposures after it. */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURES_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURES_H

#include "store/changes/objects.h"

/* Positions from `first` up to, but not including, `end`. */
struct exposure_range {
    uint32_t first, end;
};

/* Returns the exposure at position `i`, or NULL after the last exposure. */
static inline const struct exposure *exposure_at(const struct store *store, uint32_t i)
{
    return exposure_index_at(&store->exposures, i);
}

/* Returns the positions of the principal's exposures. */
struct exposure_range exposures_of_principal(const struct store *store, struct slice principal);
/* Returns the positions of an enforcement point's exposures. The range may also contain exposures of other points whose
 * IDs have the same hash. */
struct exposure_range exposures_of_point(const struct store *store, struct slice principal, struct slice point);
/* Appends a grant to a list for exposure.grants, unless it is listed already. Returns false if the list is full, or if
 * exposures already protect too many grants from removal. The exposure must then be `widened` instead of listing
 * grants. */
bool exposure_add_grant(const struct store *store, struct buf *grants, uint32_t slot);
/* Stores a changed exposure under its ID, without an event. Its slices may borrow from the stored exposure. */
void exposure_update(struct store *store, const struct exposure *exposure);
/* Assigns the ID and stores the exposure without checking limits. Emits EXPOSURE_OPENED if the exposure is open. */
void exposure_insert(struct apply *apply, struct exposure exposure);
/* Emits EXPOSURE_RESOLVED without changing the table. */
void exposure_emit_resolved(struct apply *apply, struct exposure resolved, enum resolution resolution,
                            struct slice reason);
/* Removes the exposure at position `i` without an event. */
void exposure_remove(struct store *store, uint32_t i);
/* Removes the exposure at position `i`. Emits EXPOSURE_RESOLVED if it was open. */
void exposure_resolve(struct apply *apply, uint32_t i, enum resolution resolution, const char *reason);
/* Resolves the exposure at position `i` and opens `successor`, whose slices may borrow from it. */
void exposure_replace(struct apply *apply, uint32_t i, const struct exposure *successor, const char *reason);
/* Returns true if the cluster or the principal has reached its limit on exposures. */
bool exposures_are_full(const struct store *store, struct slice principal);
/* Returns true if the cluster or the principal has reached half of that limit. */
bool exposures_are_half_full(const struct store *store, struct slice principal);
/* Assigns the ID and emits EXPOSURE_OPENED. If the limit on exposures is reached, merges the exposure into one with a
 * wider scope (E6). TRUNCATED and UNCONFIRMED exposures are never merged. */
void exposure_open(struct apply *apply, const struct exposure *exposure);
/* Returns false if no grant is in the scope and the window of the exposure. `limit` bounds the grants that it
 * examines. */
bool exposure_may_have_grants(const struct store *store, const struct exposure *exposure, uint32_t limit);
/* Validates exposures in a snapshot, and resolves them when they expire. */
extern const struct object_module exposure_module;

#endif
