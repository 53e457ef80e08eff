#include "proto/command/levels.h"

#include "base/check.h"
#include "base/wire.h"
#include "proto/command/command.h"
#include "proto/model.h"

/* The fields that are messages themselves. */
static const struct inner {
    enum level_part of;
    uint32_t field;
    enum level_part part;
} inner[] = {
    {LEVEL_USE_BATCH, FIELD_USE_BATCH_USES, LEVEL_GRANT_USE},
    {LEVEL_CATALOG, FIELD_CATALOG_ENTRIES, LEVEL_CATALOG_ENTRY},
    {LEVEL_COMMAND, DISK_COMMAND_TERMS, LEVEL_GRANT_TERMS},
    {LEVEL_COMMAND, DISK_COMMAND_RECEIPTS, LEVEL_RECEIPTS},
    {LEVEL_COMMAND, DISK_COMMAND_FILTER, LEVEL_FILTER},
    {LEVEL_GRANT_TERMS, DISK_GRANT_TERMS_LABELS, LEVEL_LABEL},
    {LEVEL_GRANT_TERMS, DISK_GRANT_TERMS_STEPS, LEVEL_STEP},
    {LEVEL_RECEIPTS, DISK_RECEIPTS_RECEIPTS, LEVEL_RECEIPT},
    {LEVEL_POLICY, FIELD_POLICY_RULES, LEVEL_POLICY_RULE},
    {LEVEL_POLICY_RULE, FIELD_POLICY_RULE_STEPS, LEVEL_APPROVAL_STEP},
    {LEVEL_POLICY_RULE, FIELD_POLICY_RULE_JUSTIFICATION, LEVEL_TEXT_RULE},
    {LEVEL_POLICY_RULE, FIELD_POLICY_RULE_TICKET, LEVEL_TEXT_RULE},
    {LEVEL_POLICY_RULE, FIELD_POLICY_RULE_LIMITS, LEVEL_POLICY_LIMITS},
    {LEVEL_POLICY_RULE, FIELD_POLICY_RULE_BUDGET, LEVEL_TASK_BUDGET},
    {LEVEL_ISSUER, FIELD_ISSUER_PERSON, LEVEL_PERSON_RULE},
    {LEVEL_ISSUER, FIELD_ISSUER_WORKLOADS, LEVEL_WORKLOAD_RULE},
    {LEVEL_PERSON_RULE, FIELD_PERSON_RULE_WHEN, LEVEL_CLAIM_TEST},
    {LEVEL_WORKLOAD_RULE, FIELD_WORKLOAD_RULE_WHEN, LEVEL_CLAIM_TEST},
    {LEVEL_STANDING_SCAN, FIELD_STANDING_SCAN_CHANGES, LEVEL_STANDING_FINDING},
    {LEVEL_CHANGE_SET, FIELD_CHANGE_SET_ITEMS, LEVEL_CHANGE_ITEM},
    {LEVEL_CHANGE_ITEM, FIELD_CHANGE_ITEM_ISSUER, LEVEL_ISSUER},
    {LEVEL_CHANGE_ITEM, FIELD_CHANGE_ITEM_POLICY, LEVEL_POLICY},
    {LEVEL_CHANGE_ITEM, FIELD_CHANGE_ITEM_ELIGIBILITY, LEVEL_ELIGIBILITY},
    {LEVEL_CHANGE_ITEM, FIELD_CHANGE_ITEM_ROLES, LEVEL_MEMBER_ROLES},
    {LEVEL_CHANGE_ITEM, FIELD_CHANGE_ITEM_EXPECTED_ROLES, LEVEL_MEMBER_ROLES},
    {LEVEL_EXPOSURE_REPORT, FIELD_EXPOSURE_REPORT_SESSIONS, LEVEL_UNVERIFIED_SESSION},
    {LEVEL_UNVERIFIED_SESSION, FIELD_UNVERIFIED_SESSION_GRANTS, LEVEL_EXPOSED_GRANT},
    {LEVEL_LEADER_PREFERENCE, FIELD_LEADER_PREFERENCE_NODES, LEVEL_PREFERRED_NODE},
};

/* Which part `value` is, by the type of command; LEVEL_PARTS: no message that grows. */
static enum level_part value_of(uint64_t type)
{
    switch (type) {
    case COMMAND_APPLY_POLICY:
        return LEVEL_POLICY;
    case COMMAND_LOCK:
        return LEVEL_LOCK;
    case COMMAND_PUT_ELIGIBILITY:
        return LEVEL_ELIGIBILITY;
    case COMMAND_START_CAMPAIGN:
        return LEVEL_CAMPAIGN;
    case COMMAND_PUT_ISSUER:
        return LEVEL_ISSUER;
    case COMMAND_LOG_IN:
    case COMMAND_RENEW_LOGIN:
        return LEVEL_LOGIN;
    case COMMAND_PUT_SCIM_SENDER:
        return LEVEL_SCIM_CLIENT;
    case COMMAND_SCIM_PUT:
        return LEVEL_SCIM_RESOURCE;
    case COMMAND_ADD_ACCOUNT:
        return LEVEL_ACCOUNT;
    case COMMAND_RECORD_USE:
        return LEVEL_USE_BATCH;
    case COMMAND_REPORT_DOOR:
        return LEVEL_PROBE_REPORT;
    case COMMAND_SET_CATALOG:
        return LEVEL_CATALOG;
    case COMMAND_SET_LIFECYCLE:
        return LEVEL_LIFECYCLE;
    case COMMAND_REPORT_STANDING:
        return LEVEL_STANDING_SCAN;
    case COMMAND_APPLY_CHANGES:
        return LEVEL_CHANGE_SET;
    case COMMAND_REPORT_EXPOSURES:
        return LEVEL_EXPOSURE_REPORT;
    case COMMAND_RESOLVE_EXPOSURE:
        return LEVEL_EXPOSURE_SELECTOR;
    case COMMAND_PREFER_LEADER:
        return LEVEL_LEADER_PREFERENCE;
    default:
        return LEVEL_PARTS;
    }
}

static enum level_part inner_of(enum level_part part, uint32_t field, uint64_t type)
{
    if (part == LEVEL_COMMAND && field == DISK_COMMAND_VALUE)
        return value_of(type);
    for (size_t i = 0; i < ARRAY_LEN(inner); i++)
        if (inner[i].of == part && inner[i].field == field)
            return inner[i].part;
    return LEVEL_PARTS;
}

/* Finds the first level, from `level` on, that covers number `number` of `part`. A number that no level has gets the
 * newest level, whose reader refuses it. */
static uint32_t climb(uint32_t level, enum level_part part, uint64_t number)
{
    while (level < level_newest() && levels[level].highest[part] < number)
        level++;
    return level;
}

static uint32_t look_through(uint32_t level, enum level_part part, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    uint64_t type = 0;
    while (level < level_newest() && wire_next(&reader, &field)) {
        level = climb(level, part, field.number);
        if (part == LEVEL_COMMAND && field.number == DISK_COMMAND_TYPE)
            level = climb(level, LEVEL_TYPE, type = field.value);
        enum level_part held = inner_of(part, field.number, type);
        if (held != LEVEL_PARTS && field.type == WIRE_BYTES)
            level = look_through(level, held, field.bytes);
    }
    return level;
}

uint32_t level_of_command(struct slice command)
{
    return look_through(LEVEL_FIRST, LEVEL_COMMAND, command);
}

lapse_result level_admits(uint32_t level, struct slice command, struct lapse_error *error)
{
    if (level >= level_newest()) /* the usual case */
        return lapse_ok();
    uint32_t needed = level_of_command(command);
    if (needed <= level)
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_FAILED_PRECONDITION,
        "this takes feature level %u, and the cluster is at %u: upgrade all nodes and enforcement points, "
        "then call `lapse cluster upgrade`",
        needed, level);
}
