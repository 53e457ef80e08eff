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

lapse_result command_decode(struct slice bytes, struct command *command)
{
    /* The decoder zeroes only the member of the union that it reads. */
    memset(command, 0, offsetof(struct command, request));
    if (bytes.len <= LIMIT_COMMAND_BYTES && command_read(bytes, command) &&
        (command->type != COMMAND_RECORD_RECEIPTS || receipts_well_formed(command->record_receipts.receipts)))
        return lapse_ok();
    memset(command, 0, sizeof *command);
    return lapse_failed(LAPSE_DATA_LOSS);
}

bool command_has_key(struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    return wire_next(&reader, &field) && wire_next(&reader, &field) && field.number == DISK_COMMAND_KEY;
}
