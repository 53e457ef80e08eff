/* Recertification campaigns: eligibilities and assignments of admin roles must be confirmed as still needed before a
 * deadline. */
#ifndef LAPSE_STORE_POLICY_CAMPAIGNS_H
#define LAPSE_STORE_POLICY_CAMPAIGNS_H

#include "store/changes/objects.h"

/* Validates a campaign. */
lapse_result campaigns_validate_start(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts a campaign. */
lapse_result campaigns_apply_start(struct apply *apply) LAPSE_MUST_USE;
/* Closes a campaign before its deadline. */
lapse_result campaigns_apply_close(struct apply *apply) LAPSE_MUST_USE;
/* Validates campaigns in a snapshot, and completes them at their deadline. */
extern const struct object_module campaign_module;

#endif
