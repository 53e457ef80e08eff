#include "proto/policy/eligibility.h"

#include "base/arrays.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

static lapse_result fail_missing(const char *member, const char *advice, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is missing; %s", member, advice);
}

static lapse_result validate_resources(const struct slice *resources, uint32_t n, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        result = resource_validate(resources[i], true, error);
    return result;
}

/* Validates the fields that a caller sets. */
static lapse_result validate_terms(const struct eligibility *e, struct lapse_error *error)
{
    lapse_result result = object_name_validate(e->name, "name", error);
    if (lapse_is_ok(result))
        result = member_validate(e->member, error);
    if (lapse_is_ok(result) && e->n_resources == 0)
        result = fail_missing("resources", "specify at least one resource, or \"*\"", error);
    if (lapse_is_ok(result))
        result = validate_resources(e->resources, e->n_resources, error);
    for (uint32_t i = 0; i < e->n_actions && lapse_is_ok(result); i++)
        result = action_validate(e->actions[i], error);
    if (lapse_is_ok(result))
        result = text_validate(e->reason, LIMIT_REASON, "reason", error);
    if (lapse_is_ok(result) && e->reason.len == 0)
        result = fail_missing("reason", "state why the eligibility is needed", error);
    if (lapse_is_ok(result) && e->expires_ms == 0)
        result = fail_missing("expires_ms", "an eligibility must have an expiry time", error);
    return result;
}

static lapse_result validate_stored(const struct eligibility *e, struct lapse_error *error)
{
    lapse_result result = principal_validate(e->put_by, "put_by", error);
    if (lapse_is_ok(result) && e->certified_by.len > 0)
        result = principal_validate(e->certified_by, "certified_by", error);
    bool is_valid = e->expires_ms > 0 && e->put_ms > 0 && e->revision > 0 &&
                    (e->certified_by.len > 0) == (e->certified_ms > 0) && (e->used_ms > 0) == (e->uses > 0);
    if (lapse_is_ok(result) && !is_valid)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the eligibility has inconsistent fields");
    return result;
}

static bool has_no_store_fields(const struct eligibility *e)
{
    return e->put_by.len == 0 && e->put_ms == 0 && e->certified_by.len == 0 && e->certified_ms == 0 &&
           e->used_ms == 0 && e->uses == 0 && e->revision == 0;
}

static lapse_result fail_store_fields(struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "the cluster sets the author, timestamps, uses, items and revision; omit them");
}

static lapse_result validate_campaign_terms(const struct campaign *c, struct lapse_error *error)
{
    lapse_result result = object_name_validate(c->name, "name", error);
    for (uint32_t i = 0; i < c->n_members && lapse_is_ok(result); i++)
        result = member_validate(c->members[i], error);
    if (lapse_is_ok(result))
        result = validate_resources(c->resources, c->n_resources, error);
    if (lapse_is_ok(result))
        result = text_validate(c->reason, LIMIT_REASON, "reason", error);
    if (lapse_is_ok(result) && c->due_ms == 0)
        result = fail_missing("due_ms", "a campaign must have a due date", error);
    return result;
}

static lapse_result validate_campaign_stored(const struct campaign *c, struct lapse_error *error)
{
    lapse_result result = principal_validate(c->started_by, "started_by", error);
    if (lapse_is_ok(result) && (c->due_ms < 0 || c->started_ms == 0 || c->revision == 0 || c->uncertified > c->items))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the campaign has inconsistent fields");
    return result;
}

static bool campaign_has_no_store_fields(const struct campaign *c)
{
    return c->started_by.len == 0 && c->started_ms == 0 && c->revision == 0 && c->items == 0 && c->uncertified == 0;
}

/* --- Encoding ----------------------------------------------------------------------------------------------------- */

static lapse_result fail_not_canonical(const char *message, struct lapse_error *error)
{
    return lapse_fail(
        error, LAPSE_INVALID_ARGUMENT,
        "%s: a field is unknown, empty or out of order, or a list has more than %u elements; see lapse.v1", message,
        LIMIT_ELIGIBILITY_PATTERNS);
}

lapse_result eligibility_decode(struct slice bytes, bool stored, struct eligibility *out, struct lapse_error *error)
{
    struct eligibility e;
    memset(&e, 0, sizeof e);
    if (!eligibility_read(bytes, &e) || e.ended.len > 0)
        return fail_not_canonical("eligibility", error);
    lapse_result result = validate_terms(&e, error);
    if (lapse_is_ok(result))
        result = stored ? validate_stored(&e, error) : has_no_store_fields(&e) ? lapse_ok() : fail_store_fields(error);
    if (lapse_is_ok(result))
        *out = e;
    return result;
}

lapse_result campaign_decode(struct slice bytes, bool stored, struct campaign *out, struct lapse_error *error)
{
    struct campaign c;
    memset(&c, 0, sizeof c);
    if (!campaign_read(bytes, &c))
        return fail_not_canonical("campaign", error);
    lapse_result result = validate_campaign_terms(&c, error);
    if (lapse_is_ok(result))
        result = stored                             ? validate_campaign_stored(&c, error)
                 : campaign_has_no_store_fields(&c) ? lapse_ok()
                                                    : fail_store_fields(error);
    if (lapse_is_ok(result))
        *out = c;
    return result;
}

lapse_result eligibility_encode(const struct eligibility *e, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    eligibility_write(&writer, e);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

lapse_result campaign_encode(const struct campaign *c, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    campaign_write(&writer, c);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

/* --- Matching ----------------------------------------------------------------------------------------------------- */

bool eligibility_covers(const struct eligibility *e, struct slice resource, const struct slice *actions,
                        uint32_t n_actions)
{
    bool covered = false;
    for (uint32_t i = 0; i < e->n_resources && !covered; i++)
        covered = resource_covers(e->resources[i], resource);
    for (uint32_t i = 0; i < n_actions && covered && e->n_actions > 0; i++)
        covered = slices_contain(e->actions, e->n_actions, actions[i]);
    return covered;
}

/* Returns true if `pattern` matches every principal that `member` can match. If `member` is a prefix, its asterisk is
 * replaced with a character that occurs in no name or pattern. */
static bool covers_member(struct slice pattern, struct slice member)
{
    uint8_t sample[LIMIT_PRINCIPAL + 1];
    if (!pattern_is_prefix(member))
        return principal_matches(pattern, member);
    if (!pattern_is_prefix(pattern) || member.len > sizeof sample)
        return false;
    memcpy(sample, member.data, member.len);
    sample[member.len - 1] = 1;
    return principal_matches(pattern, slice_of(sample, member.len));
}

bool campaign_covers(const struct campaign *c, const struct eligibility *e)
{
    bool member = c->n_members == 0, resource = c->n_resources == 0;
    for (uint32_t i = 0; i < c->n_members && !member; i++)
        member = covers_member(c->members[i], e->member);
    for (uint32_t i = 0; member && i < c->n_resources && !resource; i++)
        for (uint32_t k = 0; k < e->n_resources && !resource; k++)
            resource = resource_overlaps(c->resources[i], e->resources[k]);
    return member && resource;
}
