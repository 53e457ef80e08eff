/* What each feature level allows, one column per level.
 *
 * A new command or field stops the build here until it has a level: the last one while that hasn't been released, a new
 * one otherwise. Released columns never change, since nodes tell by them what older nodes can read. */
#include "base/check.h"
#include "proto/command/command.h"
#include "proto/command/levels.h"
#include "proto/model.h"

/* An attribute of a grant declares its level in the schema (docs/add-a-field.md). */
#define WITH_ATTRIBUTES(level, highest)                                                                                \
    (GRANT_ATTRIBUTE_HIGHEST(level) > (highest) ? GRANT_ATTRIBUTE_HIGHEST(level) : (highest))

/* The highest type of command, and the highest field of each message that a command can hold. */
#define LEVELS(ROW)                                                                                                    \
    /*  what                 in the schemas               1 */                                                         \
    ROW(LEVEL_TYPE, COMMAND_LAST, 64)                                                                                  \
    ROW(LEVEL_COMMAND, DISK_COMMAND_HIGHEST, 39)                                                                       \
    ROW(LEVEL_GRANT_TERMS, DISK_GRANT_TERMS_HIGHEST, WITH_ATTRIBUTES(1, 45))                                           \
    ROW(LEVEL_LABEL, DISK_LABEL_HIGHEST, 2)                                                                            \
    ROW(LEVEL_STEP, DISK_STEP_HIGHEST, 2)                                                                              \
    ROW(LEVEL_FILTER, DISK_FILTER_HIGHEST, 14)                                                                         \
    ROW(LEVEL_RECEIPTS, DISK_RECEIPTS_HIGHEST, 1)                                                                      \
    ROW(LEVEL_RECEIPT, DISK_RECEIPT_HIGHEST, 5)                                                                        \
    ROW(LEVEL_POLICY, FIELD_POLICY_HIGHEST, 11)                                                                        \
    ROW(LEVEL_POLICY_RULE, FIELD_POLICY_RULE_HIGHEST, 37)                                                              \
    ROW(LEVEL_APPROVAL_STEP, FIELD_APPROVAL_STEP_HIGHEST, 2)                                                           \
    ROW(LEVEL_TEXT_RULE, FIELD_TEXT_RULE_HIGHEST, 3)                                                                   \
    ROW(LEVEL_POLICY_LIMITS, FIELD_POLICY_LIMITS_HIGHEST, 6)                                                           \
    ROW(LEVEL_TASK_BUDGET, FIELD_TASK_BUDGET_HIGHEST, 5)                                                               \
    ROW(LEVEL_LOCK, FIELD_LOCK_HIGHEST, 12)                                                                            \
    ROW(LEVEL_ELIGIBILITY, FIELD_ELIGIBILITY_HIGHEST, 14)                                                              \
    ROW(LEVEL_CAMPAIGN, FIELD_CAMPAIGN_HIGHEST, 10)                                                                    \
    ROW(LEVEL_ISSUER, FIELD_ISSUER_HIGHEST, 16)                                                                        \
    ROW(LEVEL_PERSON_RULE, FIELD_PERSON_RULE_HIGHEST, 5)                                                               \
    ROW(LEVEL_CLAIM_TEST, FIELD_CLAIM_TEST_HIGHEST, 2)                                                                 \
    ROW(LEVEL_WORKLOAD_RULE, FIELD_WORKLOAD_RULE_HIGHEST, 7)                                                           \
    ROW(LEVEL_LOGIN, FIELD_LOGIN_HIGHEST, 18)                                                                          \
    ROW(LEVEL_ACCOUNT, FIELD_ACCOUNT_HIGHEST, 16)                                                                      \
    ROW(LEVEL_SCIM_CLIENT, FIELD_SCIM_CLIENT_HIGHEST, 9)                                                               \
    ROW(LEVEL_SCIM_RESOURCE, FIELD_SCIM_RESOURCE_HIGHEST, 11)                                                          \
    ROW(LEVEL_USE_BATCH, FIELD_USE_BATCH_HIGHEST, 5)                                                                   \
    ROW(LEVEL_GRANT_USE, FIELD_GRANT_USE_HIGHEST, 7)                                                                   \
    ROW(LEVEL_STANDING_SCAN, FIELD_STANDING_SCAN_HIGHEST, 14)                                                          \
    ROW(LEVEL_STANDING_FINDING, FIELD_STANDING_FINDING_HIGHEST, 7)                                                     \
    ROW(LEVEL_CHANGE_SET, FIELD_CHANGE_SET_HIGHEST, 4)                                                                 \
    ROW(LEVEL_CHANGE_ITEM, FIELD_CHANGE_ITEM_HIGHEST, 10)                                                              \
    ROW(LEVEL_MEMBER_ROLES, FIELD_MEMBER_ROLES_HIGHEST, 4)                                                             \
    ROW(LEVEL_PROBE_REPORT, FIELD_PROBE_REPORT_HIGHEST, 12)                                                            \
    ROW(LEVEL_LEADER_PREFERENCE, FIELD_LEADER_PREFERENCE_HIGHEST, 2)                                                   \
    ROW(LEVEL_PREFERRED_NODE, FIELD_PREFERRED_NODE_HIGHEST, 1)                                                         \
    ROW(LEVEL_CATALOG, FIELD_CATALOG_HIGHEST, 3)                                                                       \
    ROW(LEVEL_CATALOG_ENTRY, FIELD_CATALOG_ENTRY_HIGHEST, 2)                                                           \
    ROW(LEVEL_EXPOSURE_REPORT, FIELD_EXPOSURE_REPORT_HIGHEST, 5)                                                       \
    ROW(LEVEL_UNVERIFIED_SESSION, FIELD_UNVERIFIED_SESSION_HIGHEST, 11)                                                \
    ROW(LEVEL_EXPOSED_GRANT, FIELD_EXPOSED_GRANT_HIGHEST, 3)                                                           \
    ROW(LEVEL_EXPOSURE_SELECTOR, FIELD_EXPOSURE_SELECTOR_HIGHEST, 4)                                                   \
    ROW(LEVEL_LIFECYCLE, FIELD_LIFECYCLE_SETTINGS_HIGHEST, 5)

#define IN_1(what, schemas, in_1) [what] = (in_1),
const struct level levels[] = {[LEVEL_FIRST] = {{LEVELS(IN_1)}}};

uint32_t level_newest(void)
{
    return ARRAY_LEN(levels) - 1;
}

#define IS_IN_LAST(what, schemas, in_last)                                                                             \
    _Static_assert((int)(schemas) == (in_last), #what ": the schemas have more than the last level");
LEVELS(IS_IN_LAST)
