/* Seeds of the peer protocol: single frames for the decoders, and sequences of frames for a running follower. */
#include <stdio.h>

#include "base/check.h"
#include "raft/consensus/members.h"
#include "raft/limits.h"
#include "raft/peers/message.h"
#include "raft/peers/peer_frame.h"
#include "raft/replica/entry.h"
#include "tests/fuzz/fuzz_peer_bytes.h"
#include "tests/fuzz/seeds/make_corpus.h"

static const char *const type_names[MESSAGE_TYPES] = {
    [MESSAGE_VOTE_REQUEST] = "vote-request",
    [MESSAGE_VOTE] = "vote",
    [MESSAGE_APPEND] = "append",
    [MESSAGE_APPEND_RESULT] = "append-result",
    [MESSAGE_TIMEOUT_NOW] = "timeout-now",
    [MESSAGE_CHUNK] = "chunk",
    [MESSAGE_CHUNK_ACK] = "chunk-ack",
    [MESSAGE_FORWARD] = "forward",
    [MESSAGE_REFUSED] = "refused",
    [MESSAGE_READ] = "read",
    [MESSAGE_READ_INDEX] = "read-index",
    [MESSAGE_PROBE] = "probe",
    [MESSAGE_PROBE_ACK] = "probe-ack",
    [MESSAGE_LEASE] = "lease",
    [MESSAGE_AUDIT] = "audit",
    [MESSAGE_SHORTAGE] = "shortage",
    [MESSAGE_SNAPSHOT_STATUS] = "snapshot-turn",
};

/* --- Parts -------------------------------------------------------------------------------------------------------- */

static struct blob *members_blob(void)
{
    static struct members members;
    static const struct replica_member list[] = {
        {1, "n1:1", REPLICA_VOTER}, {2, "n2:1", REPLICA_VOTER}, {3, "n3:1", REPLICA_VOTER}, {4, "n4:1", REPLICA_SPARE}};
    members.n = 0;
    for (size_t i = 0; i < ARRAY_LEN(list); i++) {
        lapse_result result = members_add(&members, &list[i], NULL);
        CHECK(lapse_is_ok(result));
    }
    return members_encode(&members);
}

static struct buf command_bytes(enum command_type type)
{
    struct command command = sample_command(type);
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_encode(&command, &bytes);
    CHECK(lapse_is_ok(result));
    return bytes;
}

/* Returns a batch with one command of each of these types. */
static struct blob *build_batch(const enum command_type *types, size_t n)
{
    struct entry_writer writer;
    entry_begin(&writer, 1767225600000);
    for (size_t i = 0; i < n; i++) {
        struct buf bytes = command_bytes(types[i]);
        CHECK(entry_add(&writer, (struct entry_item){1 + i % 3, 17 + i, buf_slice(&bytes)}));
        buf_free(&bytes);
    }
    return entry_take(&writer);
}

/* --- Messages ----------------------------------------------------------------------------------------------------- */

/* Returns a message of term 2 with every field of the envelope set. */
static struct message message_of(enum message_type type, bool leading)
{
    return (struct message){.type = type,
                            .envelope = {.term = 2,
                                         .leading = leading,
                                         .incarnation = 0xDEADBEEF00000001,
                                         .stamp = 123456789,
                                         .echo_incarnation = 42,
                                         .echo_stamp = 99,
                                         .time_us = 1800000000000000,
                                         .time_era = 3,
                                         .wall_ms = 1800000000001,
                                         .upper_us = 1800000000005000}};
}

/* Returns an append of three entries after the two that the follower has. */
static struct message append_of(struct buf *list)
{
    static const enum command_type types[] = {COMMAND_SET_ROLES, COMMAND_REQUEST};
    struct log_entry entries[] = {{.term = 2, .type = 2, .data = NULL},
                                  {.term = 2, .type = 1, .data = build_batch(types, ARRAY_LEN(types))},
                                  {.term = 2, .type = 3, .data = members_blob()}};
    struct message message = message_of(MESSAGE_APPEND, true);
    message.append.index = 2, message.append.index_term = 1, message.append.commit = 5;
    for (size_t i = 0; i < ARRAY_LEN(entries); i++) {
        lapse_result result = message_append_add(list, &entries[i]);
        CHECK(lapse_is_ok(result));
        blob_unref(entries[i].data);
    }
    message.append.entries = buf_slice(list);
    return message;
}

static struct message forward_of(struct buf *list)
{
    struct message message = message_of(MESSAGE_FORWARD, false);
    for (enum command_type type = COMMAND_REQUEST; type <= COMMAND_APPROVE; type++) {
        struct buf bytes = command_bytes(type);
        lapse_result result = message_forward_add(list, (struct message_command){13 + type, buf_slice(&bytes)});
        CHECK(lapse_is_ok(result));
        buf_free(&bytes);
    }
    message.forward.commands = buf_slice(list);
    return message;
}

static struct message refused_of(struct buf *list)
{
    struct message message = message_of(MESSAGE_REFUSED, true);
    lapse_result result = message_refused_add(list, (struct message_refusal){13, LAPSE_UNAVAILABLE, slice_str("no")});
    CHECK(lapse_is_ok(result));
    result = message_refused_add(list, (struct message_refusal){14, LAPSE_ABORTED, slice_str("another leads")});
    CHECK(lapse_is_ok(result));
    message.refused.refusals = buf_slice(list);
    return message;
}

/* Returns a chunk of a 19-byte snapshot that covers the entries up to 9. */
static struct message chunk_of(uint64_t offset, const char *data, struct slice configuration)
{
    struct message message = message_of(MESSAGE_CHUNK, true);
    message.chunk.term = 2, message.chunk.index = 9, message.chunk.sequence = 11, message.chunk.offset = offset,
    message.chunk.size = 19;
    message.chunk.configuration_index = 1, message.chunk.configuration = configuration;
    message.chunk.data = slice_str(data), message.chunk.last = offset + message.chunk.data.len == message.chunk.size;
    return message;
}

/* Returns a message of this type with all its fields set. Its list, if any, is stored in `list`. */
static struct message full_message(enum message_type type, struct buf *list, struct slice configuration)
{
    struct message message = message_of(type, type == MESSAGE_READ_INDEX || type == MESSAGE_PROBE);
    switch (type) {
    case MESSAGE_VOTE_REQUEST:
        message.vote_request.index = 9, message.vote_request.index_term = 2;
        message.vote_request.term = 3, message.vote_request.pre_vote = message.vote_request.disrupt_leader = true;
        break;
    case MESSAGE_TIMEOUT_NOW:
        message.timeout_now.index = 9, message.timeout_now.index_term = 2;
        break;
    case MESSAGE_VOTE:
        message.vote.term = 3, message.vote.pre_vote = message.vote.granted = true;
        break;
    case MESSAGE_APPEND:
        return append_of(list);
    case MESSAGE_APPEND_RESULT:
        message.append_result.index = 9, message.append_result.rejected = 10;
        break;
    case MESSAGE_CHUNK:
        return chunk_of(12, "content", configuration);
    case MESSAGE_CHUNK_ACK:
        message.chunk_ack.sequence = 11, message.chunk_ack.offset = 12, message.chunk_ack.busy = true;
        break;
    case MESSAGE_FORWARD:
        return forward_of(list);
    case MESSAGE_REFUSED:
        return refused_of(list);
    case MESSAGE_READ:
        message.read.sequence = 14;
        break;
    case MESSAGE_READ_INDEX:
        message.read_index = (struct message_read_index){.sequence = 14, .index = 15, .end = 16};
        break;
    case MESSAGE_PROBE:
    case MESSAGE_PROBE_ACK:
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
    return message;
}

/* --- Frame sequences for the follower of fuzz_peer_frame.c -------------------------------------------------------- */

/* Appends one frame to a sequence. `wait` advances the follower's clock first, in steps of 5 ms. */
static void append_frame(struct buf *sequence, unsigned from, unsigned wait, const struct message *message)
{
    struct buf frame;
    buf_init(&frame, LIMIT_PEER_FRAME);
    lapse_result result = frame_encode(message, &frame);
    CHECK(lapse_is_ok(result) && frame.len <= UINT16_MAX);
    const uint8_t head[] = {(uint8_t)(wait << 2 | (from - 2)), (uint8_t)(frame.len >> 8), (uint8_t)frame.len};
    result = buf_append(sequence, head, sizeof head);
    CHECK(lapse_is_ok(result));
    result = buf_append(sequence, frame.data, frame.len);
    CHECK(lapse_is_ok(result));
    buf_free(&frame);
}

static void write_frame_seed(const char *name, struct buf *sequence)
{
    seed_write("peer_frame", name, SEED_NO_PREFIX, buf_slice(sequence));
    buf_clear(sequence);
}

/* Node 2 is elected, appends entries and sends heartbeats, or transfers leadership. */
static void seed_leader_2(struct buf *sequence)
{
    struct buf list;
    struct message vote = message_of(MESSAGE_VOTE_REQUEST, false), beat = message_of(MESSAGE_APPEND, true);
    buf_init(&list, LIMIT_PEER_FRAME);
    struct message append = append_of(&list);
    vote.envelope.term = 1, vote.vote_request.term = 2, vote.vote_request.index = 2, vote.vote_request.index_term = 1,
    vote.vote_request.pre_vote = true;
    append_frame(sequence, 2, 40, &vote);
    vote.envelope.term = 2, vote.vote_request.pre_vote = false;
    append_frame(sequence, 2, 1, &vote);
    append_frame(sequence, 2, 1, &append);
    beat.append.index = 5, beat.append.index_term = 2, beat.append.commit = 5;
    append_frame(sequence, 2, 2, &beat);
    write_frame_seed("elected-then-appends", sequence);
    struct message timeout_now = message_of(MESSAGE_TIMEOUT_NOW, true);
    timeout_now.timeout_now.index = 5, timeout_now.timeout_now.index_term = 2;
    append_frame(sequence, 2, 1, &append);
    append_frame(sequence, 2, 1, &timeout_now);
    write_frame_seed("told-to-take-over", sequence);
    append.append.index = 7;
    append_frame(sequence, 2, 1, &append);
    append.append.index = 2, append.append.commit = 0;
    append_frame(sequence, 2, 1, &append);
    append.envelope.term = 3, append.append.commit = 3;
    append_frame(sequence, 3, 1, &append);
    write_frame_seed("gap-then-another-leader", sequence);
    buf_free(&list);
}

/* The follower times out, wins the election, and receives requests as the leader. */
static void seed_candidate(struct buf *sequence)
{
    struct buf list;
    struct message vote = message_of(MESSAGE_VOTE, false), result = message_of(MESSAGE_APPEND_RESULT, false);
    struct message read = message_of(MESSAGE_READ, false), ack = message_of(MESSAGE_PROBE_ACK, false);
    buf_init(&list, LIMIT_PEER_FRAME);
    struct message forward = forward_of(&list);
    vote.envelope.term = 1, vote.vote.term = 2, vote.vote.granted = vote.vote.pre_vote = true;
    append_frame(sequence, 3, 63, &ack);
    append_frame(sequence, 2, 63, &vote);
    vote.envelope.term = 2, vote.vote.pre_vote = false;
    append_frame(sequence, 2, 1, &vote);
    result.append_result.index = 3;
    append_frame(sequence, 2, 1, &result);
    append_frame(sequence, 3, 1, &forward);
    read.read.sequence = 5;
    append_frame(sequence, 3, 1, &read);
    append_frame(sequence, 3, 1, &ack);
    result.append_result.index = 4;
    append_frame(sequence, 2, 1, &result);
    write_frame_seed("elects-itself-and-is-asked", sequence);
    buf_free(&list);
}

static void seed_transfer(struct buf *sequence, struct slice configuration)
{
    struct message first = chunk_of(0, "the content ", configuration), last = chunk_of(12, "content", configuration);
    struct message beat = message_of(MESSAGE_APPEND, true);
    beat.append.index = 2, beat.append.index_term = 1;
    append_frame(sequence, 2, 1, &beat);
    append_frame(sequence, 2, 1, &first);
    append_frame(sequence, 2, 1, &last);
    write_frame_seed("snapshot-in-two-pieces", sequence);
    append_frame(sequence, 2, 1, &beat);
    append_frame(sequence, 2, 1, &first);
    append_frame(sequence, 3, 1, &first);
    append_frame(sequence, 2, 1, &first);
    write_frame_seed("snapshot-from-two-nodes", sequence);
}

/* --- Single decoders ---------------------------------------------------------------------------------------------- */

static void seed_frames(struct slice configuration)
{
    for (enum message_type type = MESSAGE_VOTE_REQUEST; type < MESSAGE_TYPES; type++) {
        struct buf list, frame, sequence;
        buf_init(&list, LIMIT_PEER_FRAME);
        buf_init(&frame, LIMIT_PEER_FRAME);
        buf_init(&sequence, LIMIT_PEER_FRAME);
        struct message message = full_message(type, &list, configuration);
        lapse_result result = frame_encode(&message, &frame);
        CHECK(lapse_is_ok(result));
        char name[64];
        (void)snprintf(name, sizeof name, "frame-%s", type_names[type]);
        seed_write("peer_bytes", name, FUZZ_PEER_FRAME, buf_slice(&frame));
        append_frame(&sequence, 2, 1, &message);
        write_frame_seed(type_names[type], &sequence);
        buf_free(&sequence);
        buf_free(&frame);
        buf_free(&list);
    }
}

static void seed_entries(void)
{
    enum command_type types[COMMAND_BULK_REVOKE];
    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        types[i] = (enum command_type)(COMMAND_REQUEST + i);
    struct blob *one = build_batch(types, 1), *all = build_batch(types, ARRAY_LEN(types));
    seed_write("peer_bytes", "entry-one-command", FUZZ_PEER_ENTRY, blob_slice(one));
    seed_write("peer_bytes", "entry-each-command", FUZZ_PEER_ENTRY, blob_slice(all));
    blob_unref(one);
    blob_unref(all);
}

/* Writes a Hello, and a stream that begins with one. */
static void seed_hello(const char *name, const struct peer_hello *hello)
{
    char path[64];
    struct buf bytes, stream;
    uint8_t header[PEER_FRAME_HEADER];
    buf_init(&bytes, LIMIT_PEER_HELLO);
    buf_init(&stream, 2 * LIMIT_PEER_HELLO);
    lapse_result result = peer_hello_encode(hello, &bytes);
    CHECK(lapse_is_ok(result));
    (void)snprintf(path, sizeof path, "hello-%s", name);
    seed_write("peer_bytes", path, FUZZ_PEER_HELLO, buf_slice(&bytes));
    peer_frame_header((uint32_t)bytes.len, header);
    for (int i = 0; i < 2; i++) {
        result = buf_append(&stream, header, sizeof header);
        CHECK(lapse_is_ok(result));
        result = buf_append(&stream, bytes.data, bytes.len);
        CHECK(lapse_is_ok(result));
    }
    (void)snprintf(path, sizeof path, "stream-%s", name);
    seed_write("peer_bytes", path, FUZZ_PEER_STREAM, buf_slice(&stream));
    buf_free(&bytes);
    buf_free(&stream);
}

static void seed_hellos(void)
{
    struct peer_hello hello = {.version = PEER_PROTOCOL_VERSION,
                               .cluster = slice_str("test-01ARZ3NDEKTSV4RRFFQ69G5FAV"),
                               .node = 2,
                               .instance = 0x1122334455667788};
    seed_hello("member", &hello);
    hello.refusal = slice_str("node 2 is not a member of this cluster");
    seed_hello("refusal", &hello);
    hello = (struct peer_hello){.version = PEER_PROTOCOL_VERSION, .node = 4, .instance = 1};
    seed_hello("newcomer", &hello);
    hello.version = 2;
    seed_hello("newer-version", &hello);
    seed_write("peer_bytes", "stream-too-long-frame", FUZZ_PEER_STREAM, slice_of("\0\0\x40\0abc", 7));
    seed_write("peer_bytes", "stream-empty-frame", FUZZ_PEER_STREAM, slice_of("\0\0\0\1a\0\0\0\0", 9));
}

void seed_peers(void)
{
    struct blob *configuration = members_blob();
    struct buf sequence;
    buf_init(&sequence, LIMIT_PEER_FRAME);
    seed_frames(blob_slice(configuration));
    seed_entries();
    seed_write("peer_bytes", "members", FUZZ_PEER_MEMBERS, blob_slice(configuration));
    seed_hellos();
    seed_leader_2(&sequence);
    seed_candidate(&sequence);
    seed_transfer(&sequence, blob_slice(configuration));
    buf_free(&sequence);
    blob_unref(configuration);
}
