/* Bulk revocations: revoke all grants that match a filter.
 *
 *   started --+-- an index finds few candidates ------------------------> done in the same command
 *             '-- queued --> in progress: one slice with each ADVANCE --> done
 *
 * From its revision on, a bulk revocation covers every grant that was live and matched at that revision. The covered
 * grants are not modified at that revision. The fields that a filter compares are immutable or have revisions, so
 * state_at() can evaluate the filter at any later time. A covered grant immediately counts as revoked for all commands
 * and checks, and its event follows when the scan reaches it, unless it expires first.
 *
 * A bulk revocation also terminates the tasks that it covers (tasks_stop_covered), and finishes its barrier only after
 * their grants are revoked. Queued bulk revocations run one at a time, oldest first. */
#ifndef LAPSE_STORE_GRANTS_BULK_REVOCATIONS_H
#define LAPSE_STORE_GRANTS_BULK_REVOCATIONS_H

#include "store/state/apply.h"

/* Writes the entry's fields for a snapshot. */
void bulk_revocation_encode(struct wire_writer *writer, const struct store *store,
                            const struct bulk_revocation_entry *entry);
/* Returns RESOURCE_EXHAUSTED if the bulk revocation would have to be queued and the queue is full.
 * LIMIT_BULK_REVOCATIONS_RESERVED slots are reserved for offboarding. Call it before the command's first change. */
lapse_result bulk_revocations_check_capacity(struct apply *apply, const struct store_filter *filter) LAPSE_MUST_USE;
/* Starts a bulk revocation with the filter, actor and reason in `bulk_revocation`. The revision in the command's
 * outcome is the bulk revocation's ID. With `disallowed`, it revokes only the grants for which policies_disallow() is
 * true; that option requires filter.policy, and the revocation must be short enough to complete in this command. */
void bulk_revocations_begin(struct apply *apply, const struct bulk_revocation *bulk_revocation, bool disallowed);
/* Starts the bulk revocation for a new lock on filter.responsible. The barrier also covers the access that the lock
 * denies. */
void bulk_revocations_begin_as_lock(struct apply *apply, const struct bulk_revocation *bulk_revocation);
/* Validates the filter of a bulk revocation. */
lapse_result bulk_revocations_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the command that revokes all matching grants. */
lapse_result bulk_revocations_apply(struct apply *apply) LAPSE_MUST_USE;
/* Processes about `count` grants of the oldest bulk revocation. */
void bulk_revocations_advance(struct apply *apply, uint32_t count);
/* Revokes the grant in `slot` and returns true if a bulk revocation covers the grant or an ancestor. Call it before
 * an APPROVED grant is activated. */
bool bulk_revocations_end(struct apply *apply, uint32_t slot);
/* Revokes the live grant in `slot` and its descendants now, in the name of the bulk revocation that covers it. */
void bulk_revocations_end_family(struct apply *apply, uint32_t slot);
/* Moves the scan past a grant that is about to be removed from the store. */
void bulk_revocations_forget(struct store *store, uint32_t slot);
/* Frees the memory of the bulk revocations. */
void bulk_revocations_free(struct store *store);
/* Returns the memory usage of the bulk revocations in bytes. */
size_t bulk_revocations_bytes(const struct store *store);
/* Adds a bulk revocation from a snapshot. Returns NULL, or a description of the defect. */
const char *bulk_revocations_read(struct store *store, struct slice bytes);
/* Restores the position of the scan after a restore. The indexes of grants must be complete. */
void bulk_revocations_link(struct store *store);

#endif
