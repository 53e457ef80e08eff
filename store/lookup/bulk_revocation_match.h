/* Determines which grants the bulk revocations in progress cover (store/grants/bulk_revocations.h). */
#ifndef LAPSE_STORE_LOOKUP_BULK_REVOCATION_MATCH_H
#define LAPSE_STORE_LOOKUP_BULK_REVOCATION_MATCH_H

#include "store/state/internal.h"

/* Returns true if this bulk revocation covers the grant in `slot`. */
bool bulk_revocation_covers(const struct store *store, const struct bulk_revocation_entry *bulk_revocation,
                            uint32_t slot);
/* Returns the position of the first bulk revocation that covers the grant, or the number of bulk revocations if none
 * does. */
uint32_t bulk_revocations_find_covering(const struct store *store, uint32_t slot);
/* Returns true if any bulk revocation covers the grant in `slot`, whose own state must be live. */
bool bulk_revocations_cover(const struct store *store, uint32_t slot);
/* Expands a stored entry into `bulk_revocation`. The slices are valid until the next apply. */
void bulk_revocation_show(const struct store *store, const struct bulk_revocation_entry *entry,
                          struct bulk_revocation *bulk_revocation);

#endif
