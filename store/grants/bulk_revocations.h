/* Bulk revocations: RevokeMatching at work. Internal to store/.
 *
 *   begun --+-- few candidates, found by an index --------------> done in the same command
 *           '-- waits its turn --> at work: a slice with each ADVANCE --> done
 *
 * From its revision on a bulk revocation takes every grant that was live and matched then. No grant is marked: what a
 * filter asks for never changes, but for approvals and states, which have revisions, so state_at() can tell at any later
 * time. A grant that is taken counts as ended for every command and check at once; its event comes with the slice that
 * reaches it. Only its own deadline may still end it before.
 *
 * A bulk revocation also ends the tasks that it covers (tasks_stop_covered). It finishes its barrier only after their
 * grants have been revoked.
 *
 * Bulk revocations that need more than one command are at work one after the other, oldest first. */
#ifndef LAPSE_STORE_GRANTS_BULK_REVOCATIONS_H
#define LAPSE_STORE_GRANTS_BULK_REVOCATIONS_H

#include "base/wire.h"
#include "store/state/bulk_revocation_state.h"
#include "store/store.h"

struct apply;

/* bulk_revocations.c */
void bulk_revocations_free(struct store *store);
size_t bulk_revocations_bytes(const struct store *store);
/* Whether a bulk revocation takes the grant in `slot`, whose own state must be live. */
bool bulk_revocations_take(const struct store *store, uint32_t slot);
/* COMMAND_REVOKE_MATCHING. */
lapse_result bulk_revocations_apply(struct apply *apply) LAPSE_MUST_USE;
/* For commands that end grants among other things: to be called before anything is changed. RESOURCE_EXHAUSTED when
 * LIMIT_BULK_REVOCATIONS are at work (the last LIMIT_BULK_REVOCATIONS_KEPT places are for offboardings) and this one
 * wouldn't be done at once. */
lapse_result bulk_revocations_have_room(struct apply *apply, const struct store_filter *filter) LAPSE_MUST_USE;
/* Begins it: the filter, by whom and why are taken from `bulk_revocation`; the outcome's revision is its id. With
 * `disallowed` it revokes only the grants for which policies_disallow() is true. That needs filter.policy, and
 * the revocation must be short enough to complete in this command. */
void bulk_revocations_begin(struct apply *apply, const struct bulk_revocation *bulk_revocation, bool disallowed);
/* Likewise for the lock on filter.responsible, which was just put. The barrier has the lock's selector. */
void bulk_revocations_begin_as_lock(struct apply *apply, const struct bulk_revocation *bulk_revocation);
/* One slice of the bulk revocation at work, of about `count` grants. */
void bulk_revocations_advance(struct apply *apply, uint32_t count);
/* Ends the grant in `slot` now if a bulk revocation takes it or a grant above it. For an APPROVED grant that is due to
 * become active. */
bool bulk_revocations_end(struct apply *apply, uint32_t slot);
/* Before a grant leaves. */
void bulk_revocations_forget(struct store *store, uint32_t slot);
/* Its slices are valid until the next apply. */
void bulk_revocation_show(const struct store *store, const struct bulk_revocation_entry *entry,
                          struct bulk_revocation *bulk_revocation);

/* Snapshots. The fields of lapse.disk.v1.Sweep. */
void bulk_revocation_encode(struct wire_writer *writer, const struct store *store,
                            const struct bulk_revocation_entry *entry);
/* Adds one as state. NULL, or what is wrong. */
const char *bulk_revocations_read(struct store *store, struct slice bytes);
/* Called once the grants' indexes are there: finds where the bulk revocation at work goes on. */
void bulk_revocations_link(struct store *store);

/* bulk_revocation_match.c */
bool bulk_revocation_takes(const struct store *store, const struct bulk_revocation_entry *bulk_revocation,
                           uint32_t slot);
/* Whether the label is "key=value" as in `text`. */
bool label_is(const struct grant_label *label, struct slice text);

/* bulk_revocation_walk.c */

/* Whether the filter's grants are found, among few candidates, by an index. */
bool bulk_revocation_is_short(const struct store *store, const struct store_filter *filter);
/* Ends all grants of a bulk revocation that is short. */
void bulk_revocation_walk_short(struct apply *apply, struct bulk_revocation_entry *entry);
/* Chooses how to find the grants: along an index, or through all live ones. */
void bulk_revocation_walk_begin(const struct store *store, struct bulk_revocation_entry *entry,
                                struct bulk_revocation_walk *walk);
/* Ends about `count` grants, and about as many below them. True when all have been dealt with. */
bool bulk_revocation_walk_slice(struct apply *apply, struct bulk_revocation_entry *entry,
                                struct bulk_revocation_walk *walk, uint32_t count);
/* Whether a bulk revocation with that filter can be on that way. */
bool bulk_revocation_way_fits(const struct store_filter *filter, uint32_t way);
/* Finds in a restored store where it goes on. */
void bulk_revocation_walk_resume(const struct store *store, struct bulk_revocation_entry *entry,
                                 struct bulk_revocation_walk *walk);
void bulk_revocation_walk_forget(const struct store *store, const struct bulk_revocation_entry *entry,
                                 struct bulk_revocation_walk *walk, uint32_t slot);
void bulk_revocation_walk_free(struct bulk_revocation_walk *walk);
size_t bulk_revocation_walk_bytes(const struct bulk_revocation_walk *walk);

#endif
