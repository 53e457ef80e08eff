/* Tests that frames between nodes decode to what was encoded, and that other input is rejected. */

#include "base/limits.h"
#include "base/wire.h"
#include "raft/limits.h"
#include "raft/peers/message.h"
#include "raft/replica/entry.h"
#include "raft/replica/limits.h"
#include "tests/sim/prng.h"
#include "tests/unit/unit.h"

static struct message sample_message(enum message_type type)
{
    return (struct message){.type = type,
                            .envelope = {.term = 7,
                                         .leading = true,
                                         .incarnation = 0xDEADBEEF00000001,
                                         .stamp = 123456789,
                                         .echo_incarnation = 42,
                                         .echo_stamp = 99,
                                         .time_us = 1800000000000000,
                                         .time_era = 3,
                                         .wall_ms = 1800000000001,
                                         .upper_us = 1800000000005000}};
}

static struct buf encode_message(const struct message *message)
{
    struct buf out;
    buf_init(&out, LIMIT_PEER_FRAME);
    expect(lapse_is_ok(frame_encode(message, &out)));
    return out;
}

static struct message decode_message(const struct buf *frame)
{
    struct message message;
    struct lapse_error error;
    expect(lapse_is_ok(frame_decode(buf_slice(frame), &message, &error)), "%s", error.message);
    return message;
}

static bool is_accepted(struct slice frame)
{
    struct message message;
    struct lapse_error error;
    lapse_result result = frame_decode(frame, &message, &error);
    expect(lapse_is_ok(result) || result.code == LAPSE_INVALID_ARGUMENT);
    return lapse_is_ok(result);
}

/* Returns a message of the given type with all its fields set. */
static struct message full_message(enum message_type type, struct buf *list)
{
    struct message message = sample_message(type);
    struct blob *data = blob_new(slice_str("content"));
    struct log_entry entry = {.term = 5, .type = 1, .data = data}, barrier = {.term = 6, .type = 2, .data = NULL};
    lapse_result result = lapse_ok();
    switch (type) {
    case MESSAGE_VOTE_REQUEST:
        message.vote_request.term = 8, message.vote_request.index = 9, message.vote_request.index_term = 6;
        message.vote_request.pre_vote = message.vote_request.disrupt_leader = true;
        break;
    case MESSAGE_VOTE:
        message.vote.term = 8, message.vote.pre_vote = message.vote.granted = true;
        break;
    case MESSAGE_APPEND:
        message.append.index = 9, message.append.index_term = 6, message.append.commit = 8;
        result = message_append_add(list, &entry);
        expect(lapse_is_ok(result) && lapse_is_ok(message_append_add(list, &barrier)));
        message.append.entries = buf_slice(list);
        break;
    case MESSAGE_APPEND_RESULT:
        message.append_result.index = 9, message.append_result.rejected = 10;
        break;
    case MESSAGE_TIMEOUT_NOW:
        message.timeout_now.index = 9, message.timeout_now.index_term = 6;
        break;
    case MESSAGE_CHUNK:
        message.chunk.term = 6, message.chunk.index = 9, message.chunk.sequence = 11, message.chunk.offset = 12,
        message.chunk.size = 19;
        message.chunk.configuration_index = 1, message.chunk.configuration = slice_str("members");
        message.chunk.data = slice_str("content"), message.chunk.last = true;
        break;
    case MESSAGE_CHUNK_ACK:
        message.chunk_ack.sequence = 11, message.chunk_ack.offset = 12, message.chunk_ack.busy = true;
        break;
    case MESSAGE_FORWARD:
        result = message_forward_add(list, (struct message_command){13, slice_str("command")});
        expect(lapse_is_ok(result));
        message.forward.commands = buf_slice(list);
        break;
    case MESSAGE_REFUSED:
        result = message_refused_add(list, (struct message_refusal){13, LAPSE_UNAVAILABLE, slice_str("no")});
        expect(lapse_is_ok(result));
        message.refused.refusals = buf_slice(list);
        break;
    case MESSAGE_READ:
        message.read.sequence = 14;
        message.read.flushes_reports = true;
        break;
    case MESSAGE_READ_INDEX:
        message.read_index = (struct message_read_index){.sequence = 14, .index = 15, .end = 16};
        break;
    case MESSAGE_PROBE:
        message.probe.tests_disk = true;
        break;
    case MESSAGE_PROBE_ACK:
        message.probe_ack.tests_disk = true;
        break;
    case MESSAGE_LEASE:
        message.lease.data = slice_str("lease frame");
        break;
    case MESSAGE_AUDIT:
        message.audit.data = slice_str("audit frame");
        break;
    case MESSAGE_SNAPSHOT_STATUS:
        message.snapshot_status.status = SNAPSHOT_STATUS_WRITES;
        break;
    case MESSAGE_SHORTAGE:
        message.shortage = (struct message_shortage){.shortage = 2, .size = 1 << 28};
        break;
    }
    blob_unref(data);
    return message;
}

Test(message, every_type_survives_a_round_trip)
{
    for (unsigned type = 1; type < MESSAGE_TYPES; type++) {
        struct buf list;
        buf_init(&list, 1 << 20);
        struct message message = full_message((enum message_type)type, &list);
        struct buf frame = encode_message(&message);
        struct message read = decode_message(&frame);
        struct buf again = encode_message(&read);
        expect_eq(read.type, message.type);
        expect(slice_equal(buf_slice(&frame), buf_slice(&again)), "type %u", type);
        expect(read.envelope.term == 7 && read.envelope.leading && read.envelope.incarnation == 0xDEADBEEF00000001);
        expect(read.envelope.echo_stamp == 99 && read.envelope.time_era == 3 && read.envelope.upper_us > 0);
        buf_free(&list);
        buf_free(&frame);
        buf_free(&again);
    }
}

Test(message, each_type_has_its_own_fields)
{
    struct buf list;
    buf_init(&list, 1 << 20);
    struct message message = full_message(MESSAGE_CHUNK, &list);
    struct buf frame = encode_message(&message);
    struct message_chunk chunk = decode_message(&frame).chunk;
    expect(chunk.term == 6 && chunk.index == 9 && chunk.sequence == 11 && chunk.offset == 12 && chunk.size == 19);
    expect(chunk.configuration_index == 1 && slice_equal(chunk.configuration, slice_str("members")));
    expect(slice_equal(chunk.data, slice_str("content")) && chunk.last);
    buf_free(&frame);
    message = full_message(MESSAGE_VOTE_REQUEST, &list);
    frame = encode_message(&message);
    struct message_vote_request vote = decode_message(&frame).vote_request;
    expect(vote.term == 8 && vote.index == 9 && vote.index_term == 6 && vote.pre_vote && vote.disrupt_leader);
    buf_free(&frame);
    buf_free(&list);
}

Test(message, lists_are_read_item_by_item)
{
    struct buf list;
    buf_init(&list, 1 << 20);
    struct message message = full_message(MESSAGE_APPEND, &list);
    struct buf frame = encode_message(&message);
    struct message read = decode_message(&frame);
    struct message_entry entry;
    expect_eq(read.append.n_entries, 2);
    expect(message_entry_next(&read.append.entries, &entry));
    expect(entry.term == 5 && entry.type == 1 && slice_equal(entry.data, slice_str("content")));
    expect(message_entry_next(&read.append.entries, &entry));
    expect(entry.term == 6 && entry.type == 2 && entry.data.len == 0);
    expect(!message_entry_next(&read.append.entries, &entry));
    buf_free(&list);
    buf_free(&frame);
}

static void assert_refused(void (*change)(struct wire_writer *wire))
{
    struct message probe = sample_message(MESSAGE_PROBE);
    struct buf frame = encode_message(&probe);
    expect(is_accepted(buf_slice(&frame)));
    struct wire_writer wire = wire_writer(&frame);
    change(&wire);
    expect(!is_accepted(buf_slice(&frame)));
    buf_free(&frame);
}

static void add_unknown(struct wire_writer *wire)
{
    wire_put_uint(wire, 39, 1);
}
static void add_out_of_order(struct wire_writer *wire)
{
    wire_put_uint(wire, 2, 1);
}
static void add_of_another_type(struct wire_writer *wire)
{
    wire_put_uint(wire, 17, 1);
}
static void add_list_of_another_type(struct wire_writer *wire)
{
    size_t mark = wire_begin(wire, 40);
    wire_put_uint(wire, 1, 1);
    wire_put_uint(wire, 2, 1);
    wire_end(wire, mark);
}

Test(message, fields_that_are_unknown_out_of_order_or_of_another_type_are_refused)
{
    assert_refused(add_unknown);
    assert_refused(add_out_of_order);
    assert_refused(add_of_another_type);
    assert_refused(add_list_of_another_type);
}

Test(message, a_frame_without_run_id_stamp_or_type_is_rejected)
{
    struct message message = sample_message(MESSAGE_PROBE);
    message.envelope.incarnation = 0;
    struct buf frame = encode_message(&message);
    expect(!is_accepted(buf_slice(&frame)));
    buf_free(&frame);
    message = sample_message(MESSAGE_PROBE);
    message.envelope.stamp = 0;
    frame = encode_message(&message);
    expect(!is_accepted(buf_slice(&frame)));
    buf_free(&frame);
    expect(!is_accepted(slice_of(NULL, 0)));
    expect(!is_accepted(slice_str("\x08\x0e")));
}

Test(message, frames_over_a_limit_are_rejected)
{
    static uint8_t big[LIMIT_SNAPSHOT_CHUNK + 1];
    struct message chunk = sample_message(MESSAGE_CHUNK);
    chunk.chunk.data = slice_of(big, LIMIT_SNAPSHOT_CHUNK);
    struct buf frame = encode_message(&chunk);
    expect(is_accepted(buf_slice(&frame)));
    buf_free(&frame);
    chunk.chunk.data = slice_of(big, LIMIT_SNAPSHOT_CHUNK + 1);
    frame = encode_message(&chunk);
    expect(!is_accepted(buf_slice(&frame)));
    buf_free(&frame);
    struct message late = sample_message(MESSAGE_PROBE);
    late.envelope.wall_ms = INT64_MAX;
    frame = encode_message(&late);
    expect(!is_accepted(buf_slice(&frame)), "times that could overflow");
    buf_free(&frame);
}

Test(message, damaged_frames_are_rejected_or_read_within_their_bounds)
{
    struct prng prng = {1};
    for (uint32_t round = 0; round < 200000; round++) {
        struct buf list;
        buf_init(&list, 1 << 20);
        struct message message = full_message((enum message_type)(1 + prng_below(&prng, MESSAGE_TYPES - 1)), &list),
                       read;
        struct buf frame = encode_message(&message);
        for (uint64_t n = 1 + prng_below(&prng, 3); n > 0; n--)
            frame.data[prng_below(&prng, frame.len)] ^= (uint8_t)(1u << prng_below(&prng, 8));
        frame.len -= prng_chance(&prng, 20) ? prng_below(&prng, frame.len) : 0;
        if (lapse_is_ok(frame_decode(buf_slice(&frame), &read, NULL)) && read.type == MESSAGE_APPEND) {
            struct message_entry entry;
            uint32_t n = 0;
            while (message_entry_next(&read.append.entries, &entry))
                n++;
            expect_eq(n, read.append.n_entries);
        }
        buf_free(&list);
        buf_free(&frame);
    }
}

/* --- What a log entry holds --------------------------------------------------------------------------------------- */

Test(entry, a_batch_survives_a_round_trip)
{
    struct entry_writer writer;
    struct entry_batch batch;
    struct entry_item item;
    entry_begin(&writer, 1800000000000);
    expect(entry_add(&writer, (struct entry_item){3, 77, slice_str("first")}));
    expect(entry_add(&writer, (struct entry_item){0, 0, slice_str("second")}));
    struct blob *payload = entry_take(&writer);
    expect(lapse_is_ok(entry_open(blob_slice(payload), &batch, NULL)));
    expect_eq(batch.time_ms, 1800000000000);
    expect(entry_item_next(&batch.items, &item));
    expect(item.node == 3 && item.sequence == 77 && slice_equal(item.command, slice_str("first")));
    expect(entry_item_next(&batch.items, &item));
    expect(item.node == 0 && item.sequence == 0 && slice_equal(item.command, slice_str("second")));
    expect(!entry_item_next(&batch.items, &item));
    blob_unref(payload);
}

Test(entry, a_batch_is_bounded_in_commands_and_bytes)
{
    static uint8_t large[LIMIT_COMMAND_BYTES];
    struct entry_writer writer;
    uint32_t n = 0;
    entry_begin(&writer, 1);
    while (entry_add(&writer, (struct entry_item){1, n, slice_str("x")}))
        n++;
    expect_eq(n, LIMIT_ENTRY_COMMANDS);
    entry_abort(&writer);
    entry_begin(&writer, 1);
    for (n = 0; entry_add(&writer, (struct entry_item){1, n, slice_of(large, sizeof large)}); n++)
        ;
    expect_eq(n, LIMIT_ENTRY_BYTES / LIMIT_COMMAND_BYTES);
    struct blob *payload = entry_take(&writer);
    expect_leq(payload->len, LIMIT_ENTRY_BYTES);
    blob_unref(payload);
}

Test(entry, the_largest_batch_of_release_0_5_is_accepted)
{
    static uint8_t command[2048];
    struct buf bytes;
    struct entry_batch batch;
    buf_init(&bytes, 2 << 20);
    struct wire_writer wire = wire_writer(&bytes);
    entry_batch_write(&wire, &(struct entry_batch){.time_ms = 1});
    while (bytes.len < 1 << 20)
        entry_item_put(&wire, DISK_ENTRY_ITEMS, &(struct entry_item){1, 1, slice_of(command, sizeof command)});
    expect(lapse_is_ok(entry_open(buf_slice(&bytes), &batch, NULL)));
    buf_free(&bytes);
}

Test(entry, damage_and_newer_versions_are_data_loss)
{
    struct entry_writer writer;
    struct entry_batch batch;
    struct entry_item item;
    struct prng prng = {2};
    for (uint32_t round = 0; round < 50000; round++) {
        entry_begin(&writer, 1800000000000);
        expect(entry_add(&writer, (struct entry_item){3, 77, slice_str("first")}));
        expect(entry_add(&writer, (struct entry_item){2, 78, slice_str("second")}));
        struct blob *payload = entry_take(&writer);
        payload->data[prng_below(&prng, payload->len)] ^= (uint8_t)(1u << prng_below(&prng, 8));
        size_t len = prng_chance(&prng, 30) ? prng_below(&prng, payload->len) : payload->len;
        lapse_result result = entry_open(slice_of(payload->data, len), &batch, NULL);
        expect(lapse_is_ok(result) || result.code == LAPSE_FAILED_PRECONDITION);
        while (lapse_is_ok(result) && entry_item_next(&batch.items, &item))
            expect_gt(item.command.len, 0);
        blob_unref(payload);
    }
    struct lapse_error error;
    expect_eq(entry_open(slice_str("\x08\x02\x10\x01"), &batch, &error).code, LAPSE_FAILED_PRECONDITION);
}
