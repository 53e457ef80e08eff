/* Evaluates requests against the stored policies. */
#ifndef LAPSE_STORE_POLICY_POLICY_DECISION_H
#define LAPSE_STORE_POLICY_POLICY_DECISION_H

#include "store/state/apply.h"

/* Returns true if a rule may allow the caller a part of the subtree in `terms`. */
bool policies_allow_part(const struct apply *apply, const struct grant *terms);
/* Finds the rule that allows the request, and sets the members of `terms` that the rule determines. It never shortens
 * the requested duration. Without any policy, the built-in rule requires one approver. Returns PERMISSION_DENIED,
 * RESOURCE_EXHAUSTED or FAILED_PRECONDITION with a message that states what would be allowed. The slices are valid
 * until the next apply. */
lapse_result policies_decide(struct apply *apply, struct grant *terms) LAPSE_MUST_USE;
/* Re-evaluates a request that waited for its subject's groups. Returns PERMISSION_DENIED if no rule allows it with
 * those groups. */
lapse_result policies_confirm(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;
/* Evaluates a pending request as if it were submitted now under the current version of its policy. Returns true if a
 * rule allows it, and sets `terms` to the grant with that rule's requirements. The slices are valid until the next
 * apply. */
bool policies_decide_again(struct apply *apply, const struct grant *grant, struct grant *terms);

#endif
