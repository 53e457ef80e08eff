/* Who answers for a workload's grant, and what its requester's login said (docs/decisions/0068-responsible.md).
 * Internal to store/.
 *
 *   responsible_propose() --> policies_decide(): does the rule take these claims, and this person? --> responsible_check()
 */
#ifndef LAPSE_STORE_IDENTITY_RESPONSIBLE_H
#define LAPSE_STORE_IDENTITY_RESPONSIBLE_H

#include "store/changes/governance.h"

/* REQUEST: fills `claims`, `responsible` and `responsible_by`. `parent`: its slot, or 0. PERMISSION_DENIED when the
 * request names another person than the one who answers for it anyway. */
lapse_result responsible_propose(struct apply *apply, struct grant *terms, uint32_t parent) LAPSE_MUST_USE;
/* REQUEST, once its rule is known: FAILED_PRECONDITION when the person has left, or nobody here knows them. */
lapse_result responsible_check(struct apply *apply, const struct grant *terms) LAPSE_MUST_USE;
/* Returns true if any of the person's names is responsible for a live grant or for a task that has not ended. */
bool responsible_for_any(const struct store *store, struct slice person);

#endif
