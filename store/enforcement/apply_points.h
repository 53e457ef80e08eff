/* Commands of enforcement points, and of the leader about them. Internal to store/. */
#ifndef LAPSE_STORE_ENFORCEMENT_APPLY_POINTS_H
#define LAPSE_STORE_ENFORCEMENT_APPLY_POINTS_H

#include "store/grants/transition.h"

lapse_result apply_register(struct apply *apply) LAPSE_MUST_USE;
lapse_result apply_receipts(struct apply *apply) LAPSE_MUST_USE;
lapse_result apply_end_point(struct apply *apply) LAPSE_MUST_USE;
lapse_result apply_session_begin(struct apply *apply) LAPSE_MUST_USE;
lapse_result apply_session_end(struct apply *apply) LAPSE_MUST_USE;
lapse_result apply_end_session(struct apply *apply) LAPSE_MUST_USE;
/* The registered instance that reports, if it is the caller's. */
lapse_result points_find_reporter(struct apply *apply, uint32_t *point) LAPSE_MUST_USE;

/* use_records.c */
lapse_result apply_record_use(struct apply *apply) LAPSE_MUST_USE;
/* After a restore: registers one instance of `principal` that represents all points that registered after the backup,
 * and opens the exposure for their work. */
void points_register_unknown(struct apply *apply, struct slice principal);
/* Fences the live instances of that id, with an event each: they get no promise any more. */
void points_fence(struct apply *apply, struct slice id);
/* Whether an instance of that id is registered. */
bool points_has_registered(const struct store *store, struct slice id);

/* point_owners.c: whose an id is, also while nothing of it is registered. */
bool point_owner_allows(const struct store *store, struct slice id, struct slice principal);
void point_owner_keep(struct apply *apply, struct slice id, struct slice principal);
/* Whether the member of a role binding has points, and each of them has a catalog: also those that are away. */
bool point_owners_have_catalogs(const struct store *store, struct slice member);
/* An instance of that id was registered, or is not registered any more. Changes only the index of owners. */
void point_owner_follow(struct store *store, struct slice id);
/* An instance of that id has ended. If the id has a catalog, both are kept for LIMIT_POINT_OWNED_MS from now. */
void point_owner_left(struct apply *apply, struct slice id);

/* catalogs.c: removes the catalog of this id, if it has one. */
void catalogs_forget(struct store *store, struct slice id);

#endif
