/* Recertification campaigns: eligibilities and assignments of admin roles must be confirmed as still needed before a
 * deadline. */
#ifndef LAPSE_STORE_POLICY_CAMPAIGNS_H
#define LAPSE_STORE_POLICY_CAMPAIGNS_H

#include "store/changes/objects.h"

/* Starts a campaign. */
lapse_result campaign_start(struct apply *apply) LAPSE_MUST_USE;
/* Closes a campaign before its deadline. */
lapse_result campaign_close(struct apply *apply) LAPSE_MUST_USE;
/* Validates campaigns in a snapshot, and completes them at their deadline. */
extern const struct object_module campaign_module;

#endif
