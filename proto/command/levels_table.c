/* The feature level of each field that a command can contain.
 *
 * A new command or field stops the build here until it has a level. If the newest level has not been released, the
 * field can be assigned to that level; otherwise the field needs a new level. A released level never changes, because
 * nodes use it to determine what older nodes can decode. */
#include "base/check.h"
#include "proto/command/command.h"
#include "proto/command/levels.h"

#define LEVEL_NEWEST LEVEL_FOURTH

/* The number of fields, in all messages that a command can contain, that belong to the first level. It excludes
 * the attributes of a grant, which declare their levels in the schema (docs/internals/add-a-field.md). */
#define FIRST_LEVEL_FIELDS 574

#define ATTRIBUTE(number, level) {&layout_disk_grant_terms, number, level},

/* The levels of the fields that FIRST_LEVEL_FIELDS does not count, for example {&layout_policy_rule, 38, 2} for field
 * 38 of PolicyRule at level 2. */
const struct level_field level_fields[] = {
    GRANT_ATTRIBUTE_LEVELS(ATTRIBUTE) /* Add fields here. */
    {&layout_disk_command, COMMAND_ACTIVATE_POINT, LEVEL_SECOND},
    {&layout_disk_activate_point_command, 1, LEVEL_SECOND},
    {&layout_disk_register_point_command, 14, LEVEL_SECOND},
    {&layout_disk_register_point_command, 15, LEVEL_SECOND},
    {&layout_disk_resolve_exposure_command, 4, LEVEL_SECOND},
    {&layout_exposure_report, 6, LEVEL_SECOND},
    {&layout_exposure_report, 7, LEVEL_SECOND},
    {&layout_disk_receipt, 6, LEVEL_SECOND},
    {&layout_disk_advance_command, 2, LEVEL_THIRD},
    {&layout_disk_register_point_command, 16, LEVEL_THIRD},
    {&layout_issuer, 17, LEVEL_THIRD},
    {&layout_disk_set_webhook_cursor_command, 3, LEVEL_THIRD},
    {&layout_disk_command, COMMAND_RECORD_CLOCK_OFFSET, LEVEL_THIRD},
    {&layout_disk_record_clock_offset_command, 1, LEVEL_THIRD},
    {&layout_disk_command, COMMAND_RECORD_REPORTS, LEVEL_THIRD},
    {&layout_disk_record_reports_command, 1, LEVEL_THIRD},
    {&layout_disk_reports, 1, LEVEL_THIRD},
    {&layout_disk_report, COMMAND_REPORT_SESSION_START, LEVEL_THIRD},
    {&layout_disk_report, COMMAND_REPORT_SESSION_END, LEVEL_THIRD},
    {&layout_disk_report, COMMAND_RECORD_USE, LEVEL_THIRD},
    {&layout_disk_report, 1001, LEVEL_THIRD},
    {&layout_disk_report, 1002, LEVEL_THIRD},
    {&layout_disk_report, 1003, LEVEL_THIRD},
    {&layout_disk_report, 1004, LEVEL_THIRD},
    {NULL, 0, 0},
};

_Static_assert(COMMAND_LAYOUT_FIELDS == FIRST_LEVEL_FIELDS + ARRAY_LEN(level_fields) - 1,
               "a field of a command has no feature level");

uint32_t level_newest(void)
{
    return LEVEL_NEWEST;
}
