#include "proto/command/command.h"

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/command/filter.h"
#include "proto/command/receipts.h"
#include "proto/grant/hash.h"
#include "proto/grant/terms.h"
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

static uint64_t hash_points(uint64_t hash, const struct command *command)
{
    hash = hash_chain(hash, command->instance.bytes, sizeof command->instance.bytes);
    hash = hash_chain(hash, command->session.bytes, sizeof command->session.bytes);
    const uint32_t register_terms[] = {command->lease_ms, (uint32_t)command->ends, command->grace_ms,
                                       command->max_work_ms, command->max_stale_ms};
    hash = hash_chain(hash, register_terms, sizeof register_terms);
    hash = hash_chain_text(hash_chain_text(hash, command->address), command->locations);
    hash = hash_chain_text(hash_chain(hash, &command->barrier, sizeof command->barrier), command->advisory);
    hash = hash_chain_text(hash, command->failure);
    hash = hash_chain_text(hash, command->scope);
    hash = hash_chain_text(hash, command->receipts);
    hash = filter_hash(hash, &command->filter);
    if (command->type < COMMAND_APPLY_POLICY)
        return hash;
    const uint64_t numbers[] = {(uint64_t)command->until_ms, command->revision};
    hash = hash_chain(hash, numbers, sizeof numbers);
    return hash_chain_text(hash_chain_text(hash, command->name), command->value);
}

uint32_t command_content_hash(const struct command *command)
{
    const uint64_t numbers[] = {(uint64_t)command->type, command->count, command->roles, command->epoch};
    uint64_t hash = hash_chain(0, numbers, sizeof numbers);
    if (command->type != COMMAND_REQUEST)
        hash = hash_chain(hash, command->grant.bytes, sizeof command->grant.bytes);
    hash = hash_chain_text(hash, command->principal);
    hash = hash_chain_text(hash, command->text);
    hash = hash_chain_text(hash, command->member);
    hash = hash_chain_text(hash, command->cluster);
    /* Other commands hash as they did before doors could ask. */
    if (command->type == COMMAND_REQUEST && command->terms.requested_via.len > 0)
        hash = hash_chain_text(hash_chain_text(hash, command->shown_login), command->shown_token);
    if (command->lasts)
        hash = hash_chain(hash, "lasts", sizeof "lasts");
    if (command->type >= COMMAND_SET_ROLES)
        hash = hash_points(hash, command);
    return (uint32_t)(command->type == COMMAND_REQUEST ? terms_hash(hash, &command->terms) : hash);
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
    if (bytes.len > LIMIT_COMMAND_BYTES)
        return lapse_failed(LAPSE_DATA_LOSS);
    memset(command, 0, sizeof *command);
    if (command_read(bytes, command) && command->type != 0 && receipts_well_formed(command->receipts))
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
