/* What a subject has had under one policy, from the grants in memory. Internal to store/. */
#ifndef LAPSE_STORE_POLICY_POLICY_USAGE_H
#define LAPSE_STORE_POLICY_POLICY_USAGE_H

#include "proto/policy/policy.h"
#include "store/state/internal.h"

/* Looks at the subject's grants, LIMIT_POLICY_LOOKS at most. */
void policy_usage_count(const struct store *store, const struct policy_request *request, const struct policy *policy,
                        const struct policy_rule *rule, struct policy_usage *usage);

#endif
