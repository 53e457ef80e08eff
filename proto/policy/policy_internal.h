/* Declarations that the files of the policy engine share. Internal to store/.
 *
 *    policy.c           matches patterns of principals
 *    policy_codec.c     converts between lapse.v1.Policy and struct policy
 *    policy_validate.c  checks format, limits and consistency
 *    policy_cover.c     finds rules that another rule shadows
 *    policy_decide.c    evaluates requests
 *    starter.c          defines the policy of new clusters
 *    text_pattern.c     matches patterns of justifications and tickets
 */
#ifndef LAPSE_PROTO_POLICY_POLICY_INTERNAL_H
#define LAPSE_PROTO_POLICY_POLICY_INTERNAL_H

#include "proto/policy/policy.h"

/* Returns true if any of the patterns matches. With `perhaps`, a possible match is sufficient. */
bool policy_principal_in(const struct policy_patterns *patterns, const struct principal *principal, bool perhaps);

/* Computes the lengths in characters of the shortest and longest matching strings. `*most` is UINT32_MAX if there is no
 * upper bound. The pattern must be valid and not empty. */
void text_pattern_lengths(struct slice pattern, uint32_t *fewest, uint32_t *most);

/* Returns the rule that shadows rule `i`, or NULL. A rule is shadowed, and can never apply, if a deny rule or an
 * earlier rule covers everything that it covers. */
const struct policy_rule *policy_rule_hidden_by(const struct policy *policy, uint32_t i);

#endif
