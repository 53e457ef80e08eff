/* The feature level of each field that a command can contain.
 *
 * A new command or field stops the build here until it has a level. If the newest level has not been released, the
 * field can be assigned to that level; otherwise the field needs a new level. A released level never changes, because
 * nodes use it to determine what older nodes can decode. */
#include "base/check.h"
#include "proto/command/command.h"
#include "proto/command/levels.h"
#include "proto/model.h"

#define LEVEL_NEWEST LEVEL_SEVENTH

/* The number of fields, in all messages that a command can contain, that every supported level allows. It excludes the
 * attributes of a grant, which declare their levels in the schema (docs/internals/add-a-field.md). */
#define FIRST_LEVEL_FIELDS 604

#define ATTRIBUTE(number, level) {&layout_disk_grant_terms, number, level},

/* The levels of the fields that FIRST_LEVEL_FIELDS does not count. */
const struct level_field level_fields[] = {
    GRANT_ATTRIBUTE_LEVELS(ATTRIBUTE) /* Add fields here. */
    {&layout_disk_register_point_command, DISK_REGISTER_POINT_COMMAND_LISTS_PRESENTERS, LEVEL_SEVENTH},
    {&layout_disk_register_point_command, DISK_REGISTER_POINT_COMMAND_BOOT_ID, LEVEL_SEVENTH},
    {&layout_unverified_session, FIELD_UNVERIFIED_SESSION_CAUSE, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_PRESENTERS, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_PRESENTERS_TRUNCATED, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_OBSERVATION, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_OBSERVED, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_OBSERVES, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_OBSERVED_SUBJECTS, LEVEL_SEVENTH},
    {&layout_exposure_report, FIELD_EXPOSURE_REPORT_LISTS_OBSERVED_SUBJECTS, LEVEL_SEVENTH},
    {&layout_disk_command, DISK_COMMAND_RECORD_MEMBERS, LEVEL_SEVENTH},
    {&layout_disk_record_members_command, DISK_RECORD_MEMBERS_COMMAND_MEMBERS, LEVEL_SEVENTH},
    {&layout_disk_record_members_command, DISK_RECORD_MEMBERS_COMMAND_ACTOR, LEVEL_SEVENTH},
    {&layout_disk_recorded_members, DISK_RECORDED_MEMBERS_NODES, LEVEL_SEVENTH},
    {&layout_disk_recorded_member, DISK_RECORDED_MEMBER_ID, LEVEL_SEVENTH},
    {&layout_disk_recorded_member, DISK_RECORDED_MEMBER_ADDRESS, LEVEL_SEVENTH},
    {&layout_disk_recorded_member, DISK_RECORDED_MEMBER_IS_VOTER, LEVEL_SEVENTH},
    {&layout_disk_approve_command, DISK_APPROVE_COMMAND_DURATION_MS, LEVEL_SEVENTH},
    {&layout_login, FIELD_LOGIN_ORIGIN, LEVEL_SEVENTH},
    {&layout_grant_use, FIELD_GRANT_USE_COUNTING, LEVEL_SEVENTH},
    {&layout_disk_request_command, DISK_REQUEST_COMMAND_MORE, LEVEL_SEVENTH},
    {&layout_disk_request_items, DISK_REQUEST_ITEMS_ITEMS, LEVEL_SEVENTH},
    {&layout_disk_request_item, DISK_REQUEST_ITEM_RESOURCE, LEVEL_SEVENTH},
    {&layout_disk_request_item, DISK_REQUEST_ITEM_ACTIONS, LEVEL_SEVENTH},
    {&layout_disk_request_item, DISK_REQUEST_ITEM_EXTENDS, LEVEL_SEVENTH},
    {&layout_disk_approve_command, DISK_APPROVE_COMMAND_MORE_GRANTS, LEVEL_SEVENTH},
    {&layout_disk_deny_command, DISK_DENY_COMMAND_MORE_GRANTS, LEVEL_SEVENTH},
    {&layout_disk_complete_command, DISK_COMPLETE_COMMAND_MORE_GRANTS, LEVEL_SEVENTH},
    {&layout_disk_grant_terms, DISK_GRANT_TERMS_BUNDLE_ID, LEVEL_SEVENTH},
    {&layout_disk_grant_terms, DISK_GRANT_TERMS_BUNDLE_SIZE, LEVEL_SEVENTH},
    {NULL, 0, 0},
};

_Static_assert(COMMAND_LAYOUT_FIELDS == FIRST_LEVEL_FIELDS + ARRAY_LEN(level_fields) - 1,
               "a field of a command has no feature level");

uint32_t level_newest(void)
{
    return LEVEL_NEWEST;
}
