/* Campaigns. Before a deadline, the people responsible for access must certify which eligibilities and long-term admin
 * roles (role_expiry.c) are still needed.
 *
 *   START_CAMPAIGN        counts the items in its scope
 *   CERTIFY_ELIGIBILITY   keeps one item (eligibility.c)
 *   CLOSE_CAMPAIGN        keeps all remaining items
 *   deadline              each step of ADVANCE removes one item that is in the scope and has a lower revision than
 *                         the campaign; then the campaign ends
 *
 * A certification, like a new PUT_ELIGIBILITY, gives an eligibility a higher revision than the campaign's. No
 * eligibility can therefore become due for removal between the steps, and the replicated state need not record the
 * progress of those steps. */
#include "store/policy/campaigns.h"

#include "store/lookup/campaign_lookup.h"
#include "store/lookup/eligibility_index.h"
#include "store/lookup/role_expiry_lookup.h"
#include "store/policy/eligibility.h"
#include "store/policy/limits.h"
#include "store/policy/role_expiry.h"

/* Returns the campaign's object, encoded into store->scratch. */
static struct object object_of(struct store *store, const struct campaign *campaign)
{
    buf_clear(&store->scratch);
    lapse_result result = campaign_encode(campaign, &store->scratch);
    CHECK(lapse_is_ok(result));
    return (struct object){.kind = OBJECT_CAMPAIGN,
                           .name = campaign->name,
                           .value = buf_slice(&store->scratch),
                           .due_ms = campaign->due_ms};
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

lapse_result campaigns_validate_start(const struct command *command, struct lapse_error *error)
{
    struct campaign campaign;
    return campaign_decode(command->start_campaign.campaign, false, &campaign, error);
}

static lapse_result check_start(struct apply *apply, const struct campaign *campaign)
{
    const struct object_table *objects = &apply->store->objects;
    struct lapse_error *error = &apply->outcome->error;
    if (campaign->due_ms <= apply->now_ms)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "due_ms is in the past; choose a date that leaves time for certification");
    if (campaign->due_ms > apply->now_ms + LIMIT_ELIGIBILITY_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "due_ms is more than %lld days away",
                          (long long)(LIMIT_ELIGIBILITY_MS_MAX / 86400000));
    if (object_find(objects, OBJECT_CAMPAIGN, campaign->name) != NULL)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS,
                          "a campaign with this name is in progress; close it, or choose another name");
    if (objects->kinds[OBJECT_CAMPAIGN].n == LIMIT_CAMPAIGNS)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "%u campaigns are in progress, which is the limit; close some", LIMIT_CAMPAIGNS);
    return lapse_ok();
}

static uint32_t count_items(const struct store *store, const struct campaign *campaign)
{
    uint32_t items = 0;
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_ELIGIBILITY, i)) != NULL; i++) {
        const struct eligibility eligibility = eligibility_of(object);
        items += campaign_covers(campaign, &eligibility);
    }
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_ROLE_EXPIRY, i)) != NULL; i++) {
        const struct eligibility expiry = role_expiry_as_eligibility(object);
        items += campaign_covers(campaign, &expiry);
    }
    return items;
}

lapse_result campaigns_apply_start(struct apply *apply)
{
    struct store *store = apply->store;
    struct campaign campaign;
    lapse_result result =
        campaign_decode(apply->command->start_campaign.campaign, false, &campaign, &apply->outcome->error);
    if (!lapse_is_ok(result))
        return result;
    campaign.due_ms = time_of_caller(campaign.due_ms, apply->now_ms);
    result = check_start(apply, &campaign);
    if (!apply_acts(apply, result))
        return result;
    campaign.started_by = apply->command->principal;
    campaign.started_ms = apply->now_ms;
    campaign.revision = store->revision + 1;
    campaign.items = count_items(store, &campaign);
    const struct object object = object_of(store, &campaign);
    objects_publish(apply, STORE_EVENT_CAMPAIGN_STARTED, &object);
    return lapse_ok();
}

static void end_campaign(struct apply *apply, const struct object *object, struct slice reason)
{
    struct campaign campaign = campaigns_read(object);
    if (reason.len > 0)
        campaign.reason = reason;
    const struct object last = object_of(apply->store, &campaign);
    objects_delete(apply, STORE_EVENT_CAMPAIGN_ENDED, OBJECT_CAMPAIGN, object->name, &last);
}

lapse_result campaigns_apply_close(struct apply *apply)
{
    const struct object *object =
        object_find(&apply->store->objects, OBJECT_CAMPAIGN, apply->command->close_campaign.name);
    if (object == NULL)
        return lapse_fail(&apply->outcome->error, LAPSE_NOT_FOUND,
                          "no campaign with this name is in progress; check the list of campaigns");
    if (apply_acts(apply, lapse_ok()))
        end_campaign(apply, object, apply->command->close_campaign.reason);
    return lapse_ok();
}

/* --- The deadline ------------------------------------------------------------------------------------------------- */

/* Returns the next uncertified eligibility after the previous step's position, or NULL. The scan runs in descending
 * name order, because removing from the end of the table moves few elements. */
static const struct object *next_uncertified(struct store *store, const struct campaign *campaign)
{
    const struct object_table *objects = &store->objects;
    struct campaign_progress *progress = eligibility_index_progress(store);
    if (progress->revision != campaign->revision)
        *progress = (struct campaign_progress){.revision = campaign->revision};
    uint32_t i = objects->kinds[OBJECT_ELIGIBILITY].n;
    if (progress->len > 0)
        i = object_lower_bound(objects, OBJECT_ELIGIBILITY, slice_of(progress->name, progress->len));
    while (i > 0) {
        const struct object *object = object_at(objects, OBJECT_ELIGIBILITY, --i);
        const struct eligibility eligibility = eligibility_of(object);
        if (!campaigns_covers(campaign, &eligibility))
            continue;
        progress->len = (uint32_t)object->name.len;
        memcpy(progress->name, object->name.data, object->name.len);
        return object;
    }
    return NULL;
}

/* Returns the next uncertified role assignment, or NULL. The assignment will expire, unless its member is the last
 * operator. */
static const struct object *next_uncertified_binding(const struct store *store, const struct campaign *campaign)
{
    for (uint32_t i = store->objects.kinds[OBJECT_ROLE_EXPIRY].n; i > 0; i--) {
        const struct object *object = object_at(&store->objects, OBJECT_ROLE_EXPIRY, i - 1);
        const struct eligibility expiry = role_expiry_as_eligibility(object);
        if (campaigns_covers(campaign, &expiry))
            return object;
    }
    return NULL;
}

/* Removes one uncertified item, or ends the campaign. The campaign's due_ms does not change, so its timer keeps firing
 * until no uncertified eligibility or role assignment is left. */
static void advance_campaign(struct apply *apply, const struct object *object)
{
    struct store *store = apply->store;
    struct campaign campaign = campaigns_read(object);
    const struct object *eligibility = next_uncertified(store, &campaign);
    const struct object *expiry = eligibility == NULL ? next_uncertified_binding(store, &campaign) : NULL;
    if (eligibility == NULL && expiry == NULL) {
        end_campaign(apply, object, (struct slice){0});
        return;
    }
    if (eligibility != NULL)
        eligibility_end(apply, eligibility, "NOT_CERTIFIED", (struct slice){0});
    campaign.uncertified += eligibility != NULL || role_expiry_end(apply, expiry, "NOT_CERTIFIED");
    if (campaign.items <
        campaign.uncertified) /* A member can gain a role in the campaign's scope after the campaign has started. */
        campaign.items = campaign.uncertified;
    const struct object counted = object_of(store, &campaign);
    objects_write(store, &counted);
}

static const char *check_campaign(const struct store *store, const struct object *object)
{
    struct campaign campaign;
    if (!lapse_is_ok(campaign_decode(object->value, true, &campaign, NULL)) ||
        !slice_equal(campaign.name, object->name) || campaign.due_ms != object->due_ms)
        return "invalid campaign";
    return campaign.revision > store->revision ? "a campaign is newer than the snapshot" : NULL;
}

const struct object_module campaign_module = {.check = check_campaign, .due = advance_campaign};
