/* The commands that apply and remove policies. */
#ifndef LAPSE_STORE_POLICY_POLICIES_H
#define LAPSE_STORE_POLICY_POLICIES_H

#include "store/changes/objects.h"

/* Validates policies in a snapshot. */
extern const struct object_module policy_module;
/* Revokes the grants that the policy no longer allows, after a change set has applied it with `revoke_disallowed`.
 * Examines at most `*evaluated_max` grants and reduces that budget; if the budget is insufficient,
 * store/lifecycle/movers.c revokes the grants later. Returns the barrier's ID, or 0. */
uint64_t policies_revoke_disallowed(struct apply *apply, struct slice name, uint32_t *evaluated_max);
/* Validates a policy. */
lapse_result policies_validate_put(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores a new version of a policy. */
lapse_result policies_apply_put(struct apply *apply) LAPSE_MUST_USE;
/* Validates the name of the policy to remove. */
lapse_result policies_validate_remove(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes a policy. */
lapse_result policies_apply_remove(struct apply *apply) LAPSE_MUST_USE;

#endif
