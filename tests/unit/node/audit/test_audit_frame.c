/* Tests the parsing of untrusted bytes: audit frames between nodes, and the indexed fields of a record. */

#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"
#include "node/audit/audit_frame.h"
#include "node/audit/db/audit_fields.h"
#include "node/audit/audit_sign.h"
#include "proto/lapse/v1/objects.pb.h"
#include "tests/unit/node/audit/audit_fixture.h"
#include "tests/unit/unit.h"

static struct buf records_frame(struct event_chain *chain, uint32_t first, uint32_t last)
{
    struct buf out;
    struct audit_frame frame = {
        .kind = AUDIT_RECORDS,
        .records = {.sequence = 5,
                    .first = first,
                    .last = last,
                    .hash = slice_of(chain->places[first - 1].head.hash, sizeof(struct chain_head))}};
    buf_init(&out, AUDIT_FRAME_MAX);
    expect(lapse_is_ok(audit_frame_encode(&frame, &out)));
    for (uint32_t r = first; r <= last; r++)
        expect(lapse_is_ok(audit_frame_add(AUDIT_EPOCH, blob_slice(chain->events[r - 1]), &out)));
    return out;
}

Test(audit_frame, records_survive_a_round_trip)
{
    struct event_chain chain = {.n = 0};
    struct audit_frame frame;
    struct audit_frame_record record;
    uint32_t n = 0;
    chain_grow(&chain, 20);
    struct buf bytes = records_frame(&chain, 5, 14);
    expect(lapse_is_ok(audit_frame_decode(buf_slice(&bytes), &frame, NULL)));
    expect_eq(frame.records.first, 5);
    expect_eq(frame.records.last, 14);
    const struct chain_head head = audit_frame_head(&frame.records);
    expect(chain_head_equal(&head, &chain.places[4].head));
    while (audit_frame_record_next(&frame.records.records, &record)) {
        expect_eq(record.epoch, AUDIT_EPOCH);
        expect(slice_equal(record.event, blob_slice(chain.events[4 + n++])));
    }
    expect_eq(n, 10);
    buf_free(&bytes);
    chain_free(&chain);
}

Test(audit_frame, truncated_or_corrupted_frames_never_crash)
{
    struct event_chain chain = {.n = 0};
    struct audit_frame frame;
    chain_grow(&chain, 3);
    struct buf bytes = records_frame(&chain, 1, 3);
    for (size_t len = 0; len < bytes.len; len++)
        /* The start of the frame alone is a valid response without records. */
        if (lapse_is_ok(audit_frame_decode(slice_of(bytes.data, len), &frame, NULL)))
            expect_eq(frame.records.last, 0, "a cut frame was taken at %zu of %zu", len, bytes.len);
    for (size_t i = 0; i < bytes.len * 8; i++) {
        struct audit_frame_record record;
        struct audit_fields fields;
        bytes.data[i / 8] ^= (uint8_t)(1 << i % 8);
        if (lapse_is_ok(audit_frame_decode(buf_slice(&bytes), &frame, NULL)) && frame.kind == AUDIT_RECORDS)
            while (audit_frame_record_next(&frame.records.records, &record))
                (void)audit_fields_read(record.event, &fields, NULL).code;
        bytes.data[i / 8] ^= (uint8_t)(1 << i % 8);
    }
    buf_free(&bytes);
    chain_free(&chain);
}

static bool is_taken(const struct audit_frame *frame)
{
    struct audit_frame decoded;
    struct buf bytes;
    buf_init(&bytes, AUDIT_FRAME_MAX);
    expect(lapse_is_ok(audit_frame_encode(frame, &bytes)));
    bool taken = lapse_is_ok(audit_frame_decode(buf_slice(&bytes), &decoded, NULL));
    buf_free(&bytes);
    return taken;
}

Test(audit_frame, a_request_has_a_range_and_a_response_has_its_declared_record_count)
{
    static const struct chain_head head;
    const struct slice hash = slice_of(head.hash, sizeof head.hash);
    expect(is_taken(&(struct audit_frame){.kind = AUDIT_RANGE, .range = {.sequence = 1, .first = 3, .last = 3}}));
    expect_not(is_taken(&(struct audit_frame){.kind = AUDIT_RANGE, .range = {.sequence = 1, .first = 4, .last = 3}}));
    expect_not(is_taken(&(struct audit_frame){.kind = AUDIT_RANGE, .range = {.sequence = 1, .last = 3}}));
    expect(is_taken(&(struct audit_frame){.kind = AUDIT_RECORDS, .records = {.sequence = 1, .hash = hash}}));
    expect_not(is_taken(
        &(struct audit_frame){.kind = AUDIT_RECORDS, .records = {.sequence = 1, .hash = hash, .first = 1, .last = 2}}));
    expect_not(is_taken(&(struct audit_frame){.kind = AUDIT_HEAD_ANNOUNCEMENT}));
    expect(is_taken(
        &(struct audit_frame){.kind = AUDIT_HEAD_ANNOUNCEMENT, .head_announcement.signed_head = slice_str("x")}));
}

/* --- columns ------------------------------------------------------------------------------------------------------ */

static struct audit_fields fields_of(struct event_message *words, struct buf *bytes)
{
    struct audit_fields fields;
    struct lapse_error error;
    words->revision = 9;
    words->time_ms = 1000;
    buf_init(bytes, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(event_encode(words, bytes)));
    expect(lapse_is_ok(audit_fields_read(buf_slice(bytes), &fields, &error)), "%s", error.message);
    return fields;
}

#define EXPECT_TEXT(slice, text) expect(slice_equal((slice), slice_str(text)))

Test(audit_frame, a_grants_record_is_found_by_grant_subject_resource_and_actor)
{
    struct buf bytes;
    struct grant_id id = chain_grant_id(4);
    const struct grant grant = {.id = id,
                                .state = GRANT_PENDING,
                                .subject = slice_str("user:dev1"),
                                .resource = slice_str("db/prod"),
                                .requester = slice_str("user:dev2")};
    struct event_message words = {.type = 1, .grant = &grant, .actor = slice_str("user:dev2")};
    struct audit_fields fields = fields_of(&words, &bytes);
    expect(fields.has_grant && memcmp(fields.grant, &id, 16) == 0);
    EXPECT_TEXT(fields.subject, "user:dev1");
    EXPECT_TEXT(fields.resource, "db/prod");
    EXPECT_TEXT(fields.actor, "user:dev2");
    expect_eq(fields.revision, 9);
    expect_eq(fields.time_ms, 1000);
    expect_eq(fields.type, 1);
    buf_free(&bytes);
}

Test(audit_frame, receipts_are_found_by_each_barrier_once)
{
    struct buf bytes, receipts;
    struct wire_writer writer = wire_writer(&receipts);
    const uint64_t barriers[] = {7, 7, 3, 12, 3};
    buf_init(&receipts, 4096);
    for (size_t i = 0; i < sizeof barriers / sizeof *barriers; i++) {
        const struct receipt receipt = {
            .barrier = barriers[i], .level = RECEIPT_ENFORCED, .point = slice_str("edge-1")};
        receipt_put(&writer, FIELD_EVENT_RECEIPTS, &receipt);
    }
    struct event_message words = {.type = 35, .receipts = buf_slice(&receipts)};
    struct audit_fields fields = fields_of(&words, &bytes);
    expect_eq(fields.n_links, 3);
    expect_eq(fields.links[0], 3);
    expect_eq(fields.links[1], 7);
    expect_eq(fields.links[2], 12);
    buf_free(&bytes);
    buf_free(&receipts);
}

Test(audit_frame, a_probe_report_is_found_by_its_resource)
{
    struct buf bytes, value;
    const struct probe_report report = {
        .target = slice_str("orders-db"), .kind = slice_str("postgresql"), .resource = slice_str("db/prod/orders")};
    struct wire_writer writer = wire_writer(&value);
    buf_init(&value, 4096);
    probe_report_write(&writer, &report);
    const struct object object = {.kind = OBJECT_PROBE_REPORT, .name = slice_str("n"), .value = buf_slice(&value)};
    struct event_message words = {.type = 52, .object = &object};
    struct audit_fields fields = fields_of(&words, &bytes);
    EXPECT_TEXT(fields.resource, "db/prod/orders");
    buf_free(&value);
    buf_free(&bytes);
}

static struct audit_fields lock_fields(uint32_t kind, const char *target, struct buf *bytes)
{
    static struct buf value;
    struct wire_writer writer = wire_writer(&value);
    buf_init(&value, 4096);
    wire_put_uint(&writer, lapse_v1_Lock_kind_tag, kind);
    wire_put_bytes(&writer, lapse_v1_Lock_target_tag, slice_str(target));
    const struct object object = {.kind = OBJECT_LOCK, .name = slice_str("n"), .value = buf_slice(&value)};
    struct event_message words = {.type = 24, .object = &object};
    struct audit_fields fields = fields_of(&words, bytes);
    buf_free(&value);
    return fields;
}

Test(audit_frame, a_lock_is_found_by_its_subject_or_its_resource)
{
    struct buf bytes;
    struct audit_fields fields = lock_fields(1, "user:dev1", &bytes);
    EXPECT_TEXT(fields.subject, "user:dev1");
    buf_free(&bytes);
    fields = lock_fields(2, "db/prod", &bytes);
    EXPECT_TEXT(fields.resource, "db/prod");
    expect_eq(fields.subject.len, 0);
    buf_free(&bytes);
    fields = lock_fields(3, "edge-1", &bytes);
    expect_eq(fields.subject.len + fields.resource.len, 0);
    buf_free(&bytes);
}

Test(audit_frame, a_review_is_found_by_its_grant)
{
    struct buf bytes, value;
    char text[GRANT_ID_TEXT_SIZE];
    struct grant_id id = chain_grant_id(6);
    struct wire_writer writer = wire_writer(&value);
    buf_init(&value, 4096);
    grant_id_format(id, text);
    wire_put_bytes(&writer, lapse_v1_Review_name_tag, slice_str(text));
    wire_put_bytes(&writer, lapse_v1_Review_subject_tag, slice_str("user:dev1"));
    wire_put_bytes(&writer, lapse_v1_Review_resource_tag, slice_str("db/prod"));
    const struct object object = {.kind = OBJECT_REVIEW, .name = slice_str(text), .value = buf_slice(&value)};
    struct event_message words = {.type = 31, .object = &object};
    struct audit_fields fields = fields_of(&words, &bytes);
    expect(fields.has_grant && memcmp(fields.grant, &id, 16) == 0);
    EXPECT_TEXT(fields.subject, "user:dev1");
    EXPECT_TEXT(fields.resource, "db/prod");
    buf_free(&bytes);
    buf_free(&value);
}

Test(audit_frame, an_eligibility_is_found_by_its_member)
{
    struct buf bytes, value;
    struct wire_writer writer = wire_writer(&value);
    buf_init(&value, 4096);
    wire_put_bytes(&writer, lapse_v1_Eligibility_member_tag, slice_str("user:dev-*"));
    const struct object object = {.kind = OBJECT_ELIGIBILITY, .name = slice_str("e"), .value = buf_slice(&value)};
    struct event_message words = {.type = 26, .object = &object};
    struct audit_fields fields = fields_of(&words, &bytes);
    EXPECT_TEXT(fields.subject, "user:dev-*");
    buf_free(&bytes);
    buf_free(&value);
}

/* A user whose grant was part of a bulk revocation may see which points had to confirm it, but nothing about other
 * users. */
Test(audit_frame, a_bulk_revocation_that_names_another_principal_is_hidden)
{
    static const struct {
        const char *subject, *person, *resource;
        enum audit_owner owner;
    } cases[] = {{"user:dev1", "", "", AUDIT_NO_OWNER},
                 {"", "", "db/prod/*", AUDIT_NO_OWNER},
                 {"user:dev2", "", "db/prod/*", AUDIT_OTHERS},
                 {"", "user:dev2", "", AUDIT_OTHERS}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf bytes;
        const struct bulk_revocation bulk = {.id = 9,
                                             .by = slice_str("user:ops"),
                                             .filter = {.subject = slice_str(cases[i].subject),
                                                        .person = slice_str(cases[i].person),
                                                        .resource = slice_str(cases[i].resource)}};
        struct event_message words = {.type = 21, .bulk_revocation = &bulk, .actor = slice_str("user:ops")};
        (void)fields_of(&words, &bytes);
        expect_eq(audit_owner_of(buf_slice(&bytes), slice_str("user:dev1")), cases[i].owner, "case %zu", i);
        buf_free(&bytes);
    }
}
