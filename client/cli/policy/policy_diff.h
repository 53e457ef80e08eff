/* Computes the differences between versions of a policy, and their effect on active grants. It performs no I/O. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_DIFF_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_DIFF_H

#include "client/cli/policy/policy_yaml.h"
#include "client/rpc.h"

/* Returns whether two policies are equal, ignoring their source and the fields that the store adds (version, applied
 * by, ...). */
bool policy_same(const struct policy *a, const struct policy *b);

/* Appends the YAML lines that differ in each rule and field, prefixed with "-" or "+". Appends nothing for equal
 * policies. `before` is NULL for a new policy. */
lapse_result policy_diff_put(const struct policy *before, const struct policy *after, struct buf *out) LAPSE_MUST_USE;

enum policy_effect {
    POLICY_STAYS,    /* The policy would still allow the grant. */
    POLICY_OUTLIVES, /* The grant is no longer allowed, but lasts until it expires. */
    POLICY_ENDS      /* The grant is no longer allowed, and on_change is "end". */
};
/* Returns the effect of `after` on a grant or request that was made under an earlier version. */
enum policy_effect policy_effect_of(const struct policy *after, const struct lapse_grant *grant);
/* Returns a description of the effect, such as "still allowed". */
const char *policy_effect_description(enum policy_effect effect, const struct lapse_grant *grant);

#endif
