#include "proto/command/filter.h"

#include "proto/grant/identifiers.h"
#include "proto/limits.h"

#define STATES_LIVE (1u << GRANT_PENDING | 1u << GRANT_APPROVED | 1u << GRANT_ACTIVE)

static lapse_result validate_names(const struct store_filter *filter, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (filter->subject.len > 0)
        result = principal_validate(filter->subject, "subject", error);
    if (lapse_is_ok(result) && filter->resource.len > 0)
        result = resource_validate(filter->resource, true, error);
    if (lapse_is_ok(result) && filter->requester.len > 0)
        result = principal_validate(filter->requester, "requester", error);
    if (lapse_is_ok(result) && filter->approver.len > 0)
        result = principal_validate(filter->approver, "approver", error);
    if (lapse_is_ok(result))
        result = printable_validate(filter->ticket, LIMIT_TICKET, "ticket", error);
    if (lapse_is_ok(result))
        result = printable_validate(filter->policy, LIMIT_POLICY, "policy", error);
    return result;
}

static lapse_result validate_provenance(const struct store_filter *filter, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (filter->policy_version != 0 && filter->policy.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "policy_version cannot be used without a policy; also set policy");
    if (filter->binding.len > 0)
        result = principal_validate(filter->binding, "binding", error);
    if (lapse_is_ok(result) && filter->person.len > 0)
        result = principal_validate(filter->person, "person", error);
    if (lapse_is_ok(result) && filter->responsible.len > 0)
        result = principal_validate(filter->responsible, "responsible", error);
    if (lapse_is_ok(result) && filter->label.len > 0 &&
        (filter->label.data[0] == '=' || memchr(filter->label.data, '=', filter->label.len) == NULL))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "label must be \"key=value\"");
    if (lapse_is_ok(result))
        result = printable_validate(filter->label, LIMIT_LABEL_KEY + 1 + LIMIT_LABEL_VALUE, "label", error);
    return result;
}

bool filter_is_empty(const struct store_filter *filter)
{
    bool is_empty = true;
#define TEST_STRING(name) is_empty = is_empty && filter->name.len == 0;
#define TEST_ID(name) is_empty = is_empty && grant_id_is_zero(filter->name);
#define TEST_NUMBER(name, type) is_empty = is_empty && filter->name == 0;
    FILTER_STRINGS(TEST_STRING)
    FILTER_IDS(TEST_ID)
    FILTER_NUMBERS(TEST_NUMBER)
#undef TEST_STRING
#undef TEST_ID
#undef TEST_NUMBER
    return is_empty;
}

/* Returns true if the filter has a member other than `person`, `responsible`, `states` and `policy_version`. */
static bool has_other_members(const struct store_filter *filter)
{
    struct store_filter others = *filter;
    others.person = others.responsible = (struct slice){0};
    others.policy_version = others.states = 0;
    return !filter_is_empty(&others);
}

bool filter_has_only_person(const struct store_filter *filter)
{
    return (filter->person.len > 0) != (filter->responsible.len > 0) && filter->states == 0 &&
           !has_other_members(filter);
}

lapse_result filter_validate(const struct store_filter *filter, struct lapse_error *error)
{
    if (filter->person.len == 0 && filter->responsible.len == 0 && !has_other_members(filter))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the filter is empty and would match every grant; set subject, resource, requester, approver, ticket, "
            "policy, binding, label, person, responsible or parent (use resource \"*\" to match all grants)");
    if ((filter->states & ~STATES_LIVE) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "only PENDING, APPROVED and ACTIVE grants can be revoked");
    lapse_result result = validate_names(filter, error);
    return lapse_is_ok(result) ? validate_provenance(filter, error) : result;
}
