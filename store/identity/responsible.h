/* Determines the person who is responsible for a workload's grant. See docs/design/ai-agents.md#responsible-persons.
 *
 * A request calls responsible_propose(), then policies_decide(), then responsible_check(). */
#ifndef LAPSE_STORE_IDENTITY_RESPONSIBLE_H
#define LAPSE_STORE_IDENTITY_RESPONSIBLE_H

#include "store/state/apply.h"

/* Sets `claims`, `responsible` and `responsible_by` in a request. `parent` is the parent's slot, or 0. Returns
 * PERMISSION_DENIED if the request names a person other than the one who is already responsible. */
lapse_result responsible_propose(struct apply *apply, struct grant *terms, uint32_t parent) LAPSE_MUST_USE;
/* Returns FAILED_PRECONDITION if the responsible person has left the organization or is unknown to the cluster. Call it
 * once the request's rule is known. */
lapse_result responsible_check(struct apply *apply, const struct grant *terms) LAPSE_MUST_USE;
/* Returns true if any of the person's names is responsible for a live grant or for a task that has not ended. */
bool responsible_for_any(const struct store *store, struct slice person);

#endif
