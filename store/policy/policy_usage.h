/* Computes a subject's usage under a policy from the grants in the store. */
#ifndef LAPSE_STORE_POLICY_POLICY_USAGE_H
#define LAPSE_STORE_POLICY_POLICY_USAGE_H

#include "proto/policy/policy.h"
#include "store/state/apply.h"

/* Fills `usage` for the request's subject, as far as the rule's limits need it. A count stops at its limit plus one.
 * `since_end_ms` refers to any grant that has ended within the cool-down, and is -1 if there is none. The planned
 * members of `apply` count like stored grants. */
void policy_usage_count(const struct apply *apply, const struct policy_request *request, const struct policy *policy,
                        const struct policy_rule *rule, struct policy_usage *usage);

#endif
