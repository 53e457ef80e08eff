/* Removes grants in a final state from the store. Removal emits no event. */
#ifndef LAPSE_STORE_GRANTS_RETENTION_H
#define LAPSE_STORE_GRANTS_RETENTION_H

#include "store/state/apply.h"

/* Removes a grant that is in a final state and has no children. If it was the last child, its parent becomes
 * removable. Returns the additional work for exposures, as an equivalent number of timers. */
uint32_t transition_drop(struct store *store, uint32_t slot);
/* Records the revision from which removals leave marks (store/lookup/removed_relatives.h). */
void retention_begin_marks(struct store *store);
/* Removes the oldest grants in a final state while their number or size exceeds the limit, at most LIMIT_ADVANCE_BATCH
 * of them. Returns the number of removed grants. */
uint32_t transition_trim(struct store *store);
/* Applies RECORD_SETTLED_REVISION, which emits no event. The settled revision never decreases. */
lapse_result retention_apply_settled(struct apply *apply) LAPSE_MUST_USE;

#endif
