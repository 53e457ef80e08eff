#include "proto/command/command.h"

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/command/receipts.h"
#include "proto/model.h"

bool request_key_is_zero(const struct request_key *key)
{
    static const struct request_key zero;
    return memcmp(key->bytes, zero.bytes, sizeof key->bytes) == 0;
}

bool random_id_is_zero(const struct random_id *id)
{
    static const struct random_id zero;
    return random_id_equal(id, &zero);
}

bool random_id_equal(const struct random_id *a, const struct random_id *b)
{
    return memcmp(a->bytes, b->bytes, sizeof a->bytes) == 0;
}

int random_id_compare(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct random_id));
}

uint32_t command_content_hash(const struct command *command)
{
    return (uint32_t)command_hash(0, command);
}

struct command_set_role_expiry command_role_change(const struct command *command)
{
    if (command->type == COMMAND_SET_ROLE_EXPIRY)
        return command->set_role_expiry;
    CHECK(command->type == COMMAND_SET_ROLES);
    const struct command_set_roles *set = &command->set_roles;
    return (struct command_set_role_expiry){.member = set->member, .roles = set->roles, .scope = set->scope};
}

lapse_result command_encode(const struct command *command, struct buf *out)
{
    size_t start = out->len;
    struct wire_writer writer = wire_writer(out);
    command_write(&writer, command);
    if (!writer.failed)
        return lapse_ok();
    out->len = start;
    return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
}

/* Decodes a command without its lists of receipts or reports. */
static bool read_command(struct slice bytes, struct command *command)
{
    /* The decoder zeroes only the member of the union that it reads. */
    memset(command, 0, offsetof(struct command, request));
    return bytes.len <= LIMIT_COMMAND_BYTES && command_read(bytes, command);
}

lapse_result reports_add(struct buf *reports, struct slice report)
{
    const size_t start = reports->len;
    struct wire_writer writer = wire_writer(reports);
    wire_put_bytes(&writer, DISK_REPORTS_REPORTS, report);
    if (!writer.failed)
        return lapse_ok();
    reports->len = start;
    return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
}

bool reports_next(struct slice *reports, struct command *report)
{
    struct wire_reader reader = wire_reader(*reports);
    struct wire_field field;
    if (!wire_next(&reader, &field) || field.number != DISK_REPORTS_REPORTS || field.type != WIRE_BYTES ||
        !read_command(field.bytes, report))
        return false;
    if (report->type != COMMAND_REPORT_SESSION_START && report->type != COMMAND_REPORT_SESSION_END &&
        report->type != COMMAND_RECORD_USE)
        return false;
    const size_t used = (size_t)(field.bytes.data + field.bytes.len - reports->data);
    *reports = slice_of(reports->data + used, reports->len - used);
    return true;
}

static bool are_reports_well_formed(struct slice reports)
{
    struct command report;
    while (reports_next(&reports, &report))
        continue;
    return reports.len == 0;
}

lapse_result command_decode(struct slice bytes, struct command *command)
{
    if (read_command(bytes, command) &&
        (command->type != COMMAND_RECORD_RECEIPTS || receipts_well_formed(command->record_receipts.receipts)) &&
        (command->type != COMMAND_RECORD_REPORTS || are_reports_well_formed(command->record_reports.reports)))
        return lapse_ok();
    memset(command, 0, sizeof *command);
    return lapse_failed(LAPSE_DATA_LOSS);
}

bool command_has_key(struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    if (!wire_next(&reader, &field))
        return false;
    return field.number == COMMAND_RECORD_REPORTS || (wire_next(&reader, &field) && field.number == DISK_COMMAND_KEY);
}
