/* Finds and revokes the grants of a bulk revocation, in steps ("slices") of bounded cost. */
#ifndef LAPSE_STORE_GRANTS_BULK_REVOCATION_WALK_H
#define LAPSE_STORE_GRANTS_BULK_REVOCATION_WALK_H

#include "store/state/apply.h"

/* Returns true if an index yields few enough candidates for the filter to process them in one command. */
bool bulk_revocation_is_short(const struct store *store, const struct store_filter *filter);
/* Starts the scan, either along an index or over all live grants. */
void bulk_revocation_walk_begin(const struct store *store, struct bulk_revocation_entry *entry,
                                struct bulk_revocation_walk *walk);
/* Revokes about `count` grants and about as many descendants, up to LIMIT_BATCH_EVENT_BYTES. Returns true if the scan
 * is complete. */
bool bulk_revocation_walk_slice(struct apply *apply, struct bulk_revocation_entry *entry,
                                struct bulk_revocation_walk *walk, uint32_t count);
/* Revokes all grants of a bulk revocation for which bulk_revocation_is_short() is true. Returns false, and leaves
 * the entry queued, if the command's events reach `event_bytes_max` first. A task's grants are always all revoked. */
bool bulk_revocation_walk_short(struct apply *apply, struct bulk_revocation_entry *entry, size_t event_bytes_max);
/* Revokes a covered grant and its descendants before the scan reaches the grant. */
void bulk_revocation_walk_revoke(struct apply *apply, struct bulk_revocation_entry *entry, uint32_t slot);
/* Returns true if the scan method `method` is valid for the filter. */
bool bulk_revocation_method_is_valid(const struct store_filter *filter, uint32_t method);
/* Restores the position of the scan after a restore. */
void bulk_revocation_walk_resume(const struct store *store, struct bulk_revocation_entry *entry,
                                 struct bulk_revocation_walk *walk);
/* Moves the scan past the grant in `slot`, which is about to be removed from the store. */
void bulk_revocation_walk_forget(const struct store *store, const struct bulk_revocation_entry *entry,
                                 struct bulk_revocation_walk *walk, uint32_t slot);
/* Frees the memory of the scan. */
void bulk_revocation_walk_free(struct bulk_revocation_walk *walk);
/* Returns the memory usage of the scan in bytes. */
size_t bulk_revocation_walk_bytes(const struct bulk_revocation_walk *walk);

#endif
