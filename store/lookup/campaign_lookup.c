#include "store/lookup/campaign_lookup.h"

struct campaign campaigns_read(const struct object *object)
{
    struct campaign campaign;
    lapse_result result = campaign_decode(object->value, true, &campaign, NULL);
    CHECK(lapse_is_ok(result));
    return campaign;
}

bool campaigns_covers(const struct campaign *campaign, const struct eligibility *eligibility)
{
    return eligibility->revision < campaign->revision && campaign_covers(campaign, eligibility);
}

bool campaigns_have_ended(const struct store *store, const struct eligibility *eligibility, int64_t now_ms)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_CAMPAIGN, i)) != NULL; i++) {
        if (object->due_ms > now_ms)
            continue;
        const struct campaign campaign = campaigns_read(object);
        if (campaigns_covers(&campaign, eligibility))
            return true;
    }
    return false;
}
