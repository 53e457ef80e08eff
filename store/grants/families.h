/* Terminates a grant together with its descendants, its extensions and its tasks, and opens the barriers for them. */
#ifndef LAPSE_STORE_GRANTS_FAMILIES_H
#define LAPSE_STORE_GRANTS_FAMILIES_H

#include "store/lookup/rules.h"
#include "store/state/apply.h"

/* Terminates the grant, its descendants, and the tasks that any of these grants started. Opens a barrier for a
 * revocation, and whenever other grants are affected. The barrier also waits for the grants of those tasks. The
 * outcome's revision is that of the last event of the grant and its descendants, which is also the barrier's ID. */
void transition_end_family(struct apply *apply, uint32_t slot, const struct transition *transition,
                           struct slice reason);
/* Works like transition_end_family() for all grants that extend one another. The grant in `slot` comes last, so its
 * barrier follows the events of the others. */
void transition_end_series(struct apply *apply, uint32_t slot, const struct transition *transition,
                           struct slice reason);

#endif
