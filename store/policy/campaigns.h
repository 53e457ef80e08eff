/* Campaigns ask whether eligibilities are still needed. Internal to store/. */
#ifndef LAPSE_STORE_POLICY_CAMPAIGNS_H
#define LAPSE_STORE_POLICY_CAMPAIGNS_H

#include "proto/policy/eligibility.h"
#include "store/lookup/eligibility_index.h"

lapse_result campaign_start(struct apply *apply) LAPSE_MUST_USE;
lapse_result campaign_close(struct apply *apply) LAPSE_MUST_USE;
/* Whether a campaign that is over takes this eligibility with it, although its ADVANCE may be still to come. */
bool campaigns_have_ended(const struct store *store, const struct eligibility *eligibility, int64_t now_ms);
/* Removes it, with its event: `ended` says why; `reason`, if not empty, replaces the one it had. */
void eligibility_end(struct apply *apply, const struct object *object, const char *ended, struct slice reason);

#endif
