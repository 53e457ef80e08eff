/* Determines the effect of recertification campaigns on eligibilities and role assignments. */
#ifndef LAPSE_STORE_LOOKUP_CAMPAIGN_LOOKUP_H
#define LAPSE_STORE_LOOKUP_CAMPAIGN_LOOKUP_H

#include "proto/policy/eligibility.h"
#include "store/state/internal.h"

/* Decodes a stored campaign. */
struct campaign campaigns_read(const struct object *object);
/* Returns true if the eligibility is in the campaign's scope and has not changed since the campaign started. */
bool campaigns_covers(const struct campaign *campaign, const struct eligibility *eligibility);
/* Returns true if a campaign that covers the eligibility has reached its deadline at `now_ms`, even if ADVANCE has
 * not removed the eligibility yet. */
bool campaigns_have_ended(const struct store *store, const struct eligibility *eligibility, int64_t now_ms);

#endif
