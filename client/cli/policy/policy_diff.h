/* The differences between versions of a policy, and their effect on active grants. Pure. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_DIFF_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_DIFF_H

#include "client/cli/policy/policy_yaml.h"
#include "client/rpc.h"

/* Whether two policies are equal, without their source and the members that the store adds (version, applied by,
 * ...). */
bool policy_same(const struct policy *a, const struct policy *b);

/* Appends the differing lines of each rule and member, as in a file, with "-" or "+" in front; nothing for equal
 * policies. `before` NULL: a new policy. */
lapse_result policy_diff_put(const struct policy *before, const struct policy *after, struct buf *out) LAPSE_MUST_USE;

enum policy_fate {
    POLICY_STAYS,    /* the policy would still allow it */
    POLICY_OUTLIVES, /* not allowed any more, but lasts until its own end */
    POLICY_ENDS      /* not allowed any more, and on_change is "end" */
};
/* The effect on a grant or request under an earlier version of `after`. */
enum policy_fate policy_fate_of(const struct policy *after, const struct lapse_grant *grant);
/* Explains the effect: "still allowed", "not allowed any more; is revoked", ... */
const char *policy_fate_words(enum policy_fate fate, const struct lapse_grant *grant);

#endif
