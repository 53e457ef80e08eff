/* What the parts of the policy engine share. Internal to store/.
 *
 *   policy.c           patterns of principals; the story
 *   policy_codec.c     lapse.v1.Policy <-> struct policy
 *   policy_validate.c  form, limits, contradictions
 *   policy_cover.c     rules that another one leaves nothing to do
 *   policy_decide.c    the decision
 *   starter.c          the policy of new clusters
 *   text_pattern.c     patterns of justifications and tickets */
#ifndef LAPSE_PROTO_POLICY_POLICY_INTERNAL_H
#define LAPSE_PROTO_POLICY_POLICY_INTERNAL_H

#include "proto/policy/policy.h"

/* Whether any of the patterns matches; with `perhaps`, also whether one may match. */
bool policy_principal_in(const struct policy_patterns *patterns, const struct principal *principal, bool perhaps);

/* The lengths, in characters, of the shortest and the longest text that matches; `most` is UINT32_MAX when there is no
 * bound. The pattern must be valid and not empty. */
void text_pattern_lengths(struct slice pattern, uint32_t *fewest, uint32_t *most);

/* Tells whether rule `i` can never apply, because a deny rule or an earlier one covers everything that it covers.
 * Returns that other rule, or NULL. */
const struct policy_rule *policy_rule_hidden_by(const struct policy *policy, uint32_t i);

#endif
