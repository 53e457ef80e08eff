/* Generates frames that no correct node sends, using the cluster's terms, indexes, clocks and life numbers (which
 * identify each run of a node's process). */
#include "tests/sim/attacker_frames.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/command/levels.h"
#include "raft/log/log.h"
#include "raft/replica/entry.h"
#include "tests/sim/attacker.h"
#include "tests/sim/virtual_disk.h"

#define DAY_US (86400 * SIM_SECOND)
/* 2^FAR_BITS exceeds the number of milliseconds since 1970, so no node accepts such a term. */
#define FAR_BITS 41

/* Prefix of the request keys of all forged commands. */
static const uint8_t forged_key[8] = {0xEE, 0xEE, 0xEE, 0xEE, 0xEE, 0xEE, 0xEE, 0xEE};

bool attacker_forged(const struct command *command)
{
    return memcmp(command->key.bytes, forged_key, sizeof(forged_key)) == 0;
}

/* --- Numbers ------------------------------------------------------------------------------------------------------ */

static uint64_t draw_number(struct sim *sim, uint64_t real)
{
    switch (sim_below(sim, 14)) {
    case 0:
        return 0;
    case 1:
        return real + 1;
    case 2:
        return real - (real > 0);
    case 3:
        return real + sim_below(sim, 1000);
    case 4:
        return real / 2;
    case 5:
        return real + (1ull << (FAR_BITS + sim_below(sim, 64 - FAR_BITS)));
    default:
        return real;
    }
}

static int64_t draw_time(struct sim *sim, int64_t real)
{
    switch (sim_below(sim, 8)) {
    case 0:
        return 0;
    case 1:
        return real + 10 * DAY_US;
    case 2:
        return real - 10 * DAY_US;
    case 3:
        return (int64_t)MESSAGE_TIME_MAX + sim_between(sim, -1, 1);
    case 4:
        return real + sim_between(sim, 0, 10 * SIM_SECOND);
    default:
        return real;
    }
}

static struct message_envelope draw_envelope(struct sim *sim, const struct attack_target *target)
{
    int64_t now_us = SIM_EPOCH_WALL_MS * 1000 + sim->now_us;
    return (struct message_envelope){
        .term = draw_number(sim, target->status.term),
        .leading = sim_chance(sim, 500000),
        .incarnation = 1 + sim_below(sim, 3),
        .stamp = 1 + draw_number(sim, (uint64_t)sim->now_us),
        .echo_incarnation = sim_chance(sim, 800000) ? target->incarnation : 0,
        .echo_stamp = draw_number(sim, (uint64_t)target->boot_us - 1000),
        .time_us = draw_time(sim, now_us),
        .time_era = draw_number(sim, target->leader.time_era),
        .wall_ms = draw_time(sim, now_us) / 1000,
        .upper_us = draw_time(sim, now_us + 1000),
    };
}

/* --- Commands and entries ----------------------------------------------------------------------------------------- */

/* Encodes a forged command with an operator as its principal. */
static void draw_command(struct sim *sim, const struct attack_target *target, struct buf *out)
{
    struct command command = {.principal = slice_str("user:operator"), .domains_revision = target->names};
    memcpy(command.key.bytes, forged_key, sizeof(forged_key));
    sim_random_bytes(sim, command.key.bytes + sizeof(forged_key), sizeof(command.key.bytes) - sizeof(forged_key));
    if (sim_chance(sim, 500000)) {
        command.type = COMMAND_SET_ROLES;
        command.set_roles.member = slice_str("user:thief");
        /* A cluster at an older feature level rejects ROLE_PROBER. */
        command.set_roles.roles = ROLE_ALL & ~ROLE_PROBER;
    } else {
        command.type = COMMAND_BULK_REVOKE;
        command.bulk_revoke.reason = slice_str("nobody asked for it");
    }
    lapse_result result = command_encode(&command, out);
    CHECK(lapse_is_ok(result));
}

static struct blob *draw_batch(struct sim *sim, const struct attack_target *target)
{
    struct entry_writer writer;
    struct buf command;
    buf_init(&command, LIMIT_COMMAND_BYTES);
    draw_command(sim, target, &command);
    if (sim_chance(sim, 200000)) {
        command.data[sim_below(sim, command.len)] ^= 1u << sim_below(sim, 8);
    }
    int64_t time_us = draw_time(sim, SIM_EPOCH_WALL_MS * 1000 + sim->now_us);
    entry_begin(&writer, time_us < 1000 ? 1 : time_us / 1000);
    CHECK(entry_add(&writer, (struct entry_item){1 + sim_below(sim, 3), sim_below(sim, 9), buf_slice(&command)}));
    buf_free(&command);
    return entry_take(&writer);
}

/* Returns a configuration of voters that never existed. */
static struct blob *draw_members(struct sim *sim)
{
    struct members members = {0};
    static const char *const addresses[] = {"thief:1", "thief:2", "thief:3"};
    for (uint64_t i = 0; i <= sim_below(sim, ARRAY_LEN(addresses)); i++) {
        struct replica_member member = {SIM_NODES_MAX + 1 + i, addresses[i], REPLICA_VOTER};
        if (members_find(&members, member.id) == NULL) {
            CHECK(lapse_is_ok(members_add(&members, &member, NULL)));
        }
    }
    return members_encode(&members);
}

static struct blob *draw_nonsense(struct sim *sim)
{
    uint8_t bytes[40];
    size_t len = 1 + sim_below(sim, sizeof(bytes));
    sim_random_bytes(sim, bytes, len);
    return blob_new(slice_of(bytes, len));
}

static struct log_entry draw_entry(struct sim *sim, const struct attack_target *target, uint64_t term)
{
    struct log_entry entry = {.term = term, .type = (uint8_t)(1 + sim_below(sim, 3))};
    if (sim_chance(sim, 250000)) {
        entry.type = sim_chance(sim, 100000) ? 4 : entry.type;
        entry.data = draw_nonsense(sim);
    } else if (entry.type != 2) {
        entry.data = entry.type == 1 ? draw_batch(sim, target) : draw_members(sim);
    }
    return entry;
}

static void draw_entries(struct sim *sim, const struct attack_target *target, uint64_t term, struct buf *bytes)
{
    for (uint64_t n = sim_below(sim, 4); n > 0; n--) {
        struct log_entry entry = draw_entry(sim, target, sim_chance(sim, 900000) ? term : draw_number(sim, term));
        lapse_result result = message_append_add(bytes, &entry);
        CHECK(lapse_is_ok(result));
        blob_unref(entry.data);
    }
}

/* --- A snapshot --------------------------------------------------------------------------------------------------- */

/* Serializes `view` into a snapshot with the same storage jobs that nodes use. */
static struct blob *save_snapshot(struct store_view *view, const struct snapshot_meta *meta)
{
    const struct log_identity identity = {.cluster = "other-1", .node_id = 1};
    const struct log_options options = {0};
    struct disk *disk = virtual_disk_new();
    struct log_state state;
    struct log *log;
    struct storage_job read = {.type = STORAGE_BACKUP_READ};
    struct storage_job save = {
        .type = STORAGE_BACKUP_SAVE, .view = view, .meta = *meta, .size = 1 << 20, .next = &read};
    CHECK(lapse_is_ok(log_format(disk, &identity, NULL, 0, NULL)));
    CHECK(lapse_is_ok(log_open(disk, &options, &log, &state, NULL)));
    storage_execute(log, &save);
    CHECK(lapse_is_ok(save.result) && lapse_is_ok(read.result) && read.last);
    blob_unref(read.meta.configuration);
    log_state_free(&state);
    log_close(log);
    virtual_disk_free(disk);
    return read.chunk;
}

/* Returns a snapshot of a cluster in which the attacker has all roles. */
static struct blob *draw_snapshot(const struct snapshot_meta *meta)
{
    const struct command init = {.type = COMMAND_INIT,
                                 .init = {.epoch = 1,
                                          .feature_level = LEVEL_OLDEST,
                                          .cluster = slice_str("other-1"),
                                          .first_operator = slice_str("user:thief"),
                                          .roles = ROLE_ALL}};
    struct store *store = store_new(NULL);
    struct store_outcome outcome;
    store_apply(store, &init, SIM_EPOCH_WALL_MS, NULL, NULL, &outcome);
    struct store_view *view = store_freeze(store);
    struct blob *snapshot = save_snapshot(view, meta);
    store_view_free(view);
    store_free(store);
    return snapshot;
}

/* Returns a chunk with a whole snapshot, or the first chunk of a huge one. */
static struct message_chunk draw_chunk(struct sim *sim, const struct attack_target *target, struct buf *bytes)
{
    struct snapshot_meta meta = {
        .index = target->status.last_index + 5, .term = 1 + target->index_term, .configuration_index = 1};
    meta.configuration =
        target->configuration.len > 0 && sim_chance(sim, 500000) ? blob_new(target->configuration) : draw_members(sim);
    struct blob *snapshot = draw_snapshot(&meta);
    size_t len = meta.configuration->len;
    bool endless = sim_chance(sim, 200000);
    lapse_result result = buf_append(bytes, meta.configuration->data, len);
    CHECK(lapse_is_ok(result));
    result = buf_append(bytes, snapshot->data, snapshot->len);
    CHECK(lapse_is_ok(result));
    blob_unref(meta.configuration);
    blob_unref(snapshot);
    return (struct message_chunk){.term = draw_number(sim, meta.term),
                                  .index = draw_number(sim, meta.index),
                                  .sequence = 1 + sim_below(sim, 1000),
                                  .size = endless ? 1ull << 50 : bytes->len - len,
                                  .configuration_index = draw_number(sim, 1),
                                  .configuration = slice_of(bytes->data, len),
                                  .data = slice_of(bytes->data + len, bytes->len - len),
                                  .last = !endless};
}

/* --- Frames ------------------------------------------------------------------------------------------------------- */

static struct message_append draw_append(struct sim *sim, const struct attack_target *target, uint64_t term,
                                         struct buf *bytes)
{
    draw_entries(sim, target, term, bytes);
    return (struct message_append){.index = draw_number(sim, target->index),
                                   .index_term = draw_number(sim, target->index_term),
                                   .commit = draw_number(sim, target->status.last_index),
                                   .entries = buf_slice(bytes)};
}

static struct slice draw_forward(struct sim *sim, const struct attack_target *target, struct buf *bytes)
{
    struct buf command;
    buf_init(&command, LIMIT_COMMAND_BYTES);
    draw_command(sim, target, &command);
    lapse_result result =
        message_forward_add(bytes, (struct message_command){1 + sim_below(sim, 1000), buf_slice(&command)});
    CHECK(lapse_is_ok(result));
    buf_free(&command);
    return buf_slice(bytes);
}

static struct slice draw_refused(struct sim *sim, const struct attack_target *target, struct buf *bytes)
{
    struct message_refusal refusal = {draw_number(sim, target->write), 1 + (uint32_t)sim_below(sim, 16),
                                      slice_str("no")};
    lapse_result result = message_refused_add(bytes, refusal);
    CHECK(lapse_is_ok(result));
    return buf_slice(bytes);
}

static struct slice draw_data(struct sim *sim, struct buf *bytes)
{
    struct blob *data = draw_nonsense(sim);
    lapse_result result = buf_append(bytes, data->data, data->len);
    CHECK(lapse_is_ok(result));
    blob_unref(data);
    return buf_slice(bytes);
}

/* Fills in an election message. */
static void draw_ballot(struct sim *sim, const struct attack_target *target, struct message *message)
{
    uint64_t term = draw_number(sim, message->envelope.term), index = draw_number(sim, target->status.last_index);
    uint64_t index_term = draw_number(sim, target->status.term);
    bool pre_vote = sim_chance(sim, 500000), yes = sim_chance(sim, 500000);
    if (message->type == MESSAGE_VOTE_REQUEST) {
        message->vote_request = (struct message_vote_request){
            .term = term + 1, .index = index, .index_term = index_term, .pre_vote = pre_vote, .disrupt_leader = yes};
    } else if (message->type == MESSAGE_VOTE) {
        message->vote = (struct message_vote){.term = term, .pre_vote = pre_vote, .granted = yes};
    } else {
        message->timeout_now = (struct message_timeout_now){.index = index, .index_term = index_term};
    }
}

struct message attack_draw(struct sim *sim, const struct attack_target *target, struct buf *bytes)
{
    uint64_t last = target->status.last_index;
    struct message message = {.type = (enum message_type)(1 + sim_below(sim, MESSAGE_TYPES - 1)),
                              .envelope = draw_envelope(sim, target)};
    switch (message.type) {
    case MESSAGE_VOTE_REQUEST:
    case MESSAGE_VOTE:
    case MESSAGE_TIMEOUT_NOW:
        draw_ballot(sim, target, &message);
        break;
    case MESSAGE_APPEND:
        message.append = draw_append(sim, target, message.envelope.term, bytes);
        break;
    case MESSAGE_APPEND_RESULT:
        message.append_result.index = draw_number(sim, last);
        message.append_result.rejected = sim_chance(sim, 500000) ? draw_number(sim, last) : 0;
        break;
    case MESSAGE_CHUNK:
        message.chunk = draw_chunk(sim, target, bytes);
        break;
    case MESSAGE_CHUNK_ACK:
        message.chunk_ack.sequence = draw_number(sim, (uint64_t)target->boot_us);
        message.chunk_ack.offset = draw_number(sim, 1000);
        break;
    case MESSAGE_FORWARD:
        message.forward.commands = draw_forward(sim, target, bytes);
        break;
    case MESSAGE_REFUSED:
        message.refused.refusals = draw_refused(sim, target, bytes);
        break;
    case MESSAGE_READ:
        message.read.sequence = sim_below(sim, 1000);
        break;
    case MESSAGE_READ_INDEX:
        /* Read rounds start at life / 2. */
        message.read_index.sequence = target->incarnation / 2 + sim_below(sim, 300);
        message.read_index.index = draw_number(sim, last);
        message.read_index.end = draw_number(sim, last);
        break;
    case MESSAGE_LEASE:
        message.lease.data = draw_data(sim, bytes);
        break;
    case MESSAGE_AUDIT:
        message.audit.data = draw_data(sim, bytes);
        break;
    case MESSAGE_SHORTAGE:
        message.shortage.shortage = 1 + (uint32_t)sim_below(sim, MESSAGE_SHORTAGE_MAX);
        message.shortage.size = draw_number(sim, 1 << 20);
        break;
    case MESSAGE_SNAPSHOT_STATUS:
        message.snapshot_status.status = (uint32_t)sim_below(sim, SNAPSHOT_STATUS_WRITES + 1);
        break;
    case MESSAGE_PROBE:
        message.probe.tests_disk = sim_chance(sim, 500000);
        break;
    case MESSAGE_PROBE_ACK:
        message.probe_ack.tests_disk = sim_chance(sim, 500000);
        break;
    }
    return message;
}
