/* Tests of the reader of peer frames. */
#include "base/limits.h"
#include "raft/limits.h"
#include "raft/peers/peer_frame.h"
#include "tests/unit/unit.h"

static unsigned collected_count;
static struct buf collected;

static bool collect_frame(void *arg, struct slice frame)
{
    (void)arg;
    collected_count++;
    expect(lapse_is_ok(buf_append(&collected, frame.data, frame.len)));
    return true;
}

Test(peer_frame, frames_are_the_same_however_the_bytes_are_split)
{
    static const uint8_t input[] = {0, 0, 0, 1, 'a', 0, 0, 0, 3, 'b', 'c', 'd', 0, 0, 0, 2, 'e', 'f'};
    for (size_t chunk = 1; chunk <= sizeof input; chunk++) {
        struct peer_frame_reader reader;
        struct lapse_error error;
        peer_frame_reader_init(&reader, 3);
        buf_init(&collected, 100);
        collected_count = 0;
        for (size_t at = 0; at < sizeof input; at += chunk) {
            size_t len = sizeof input - at < chunk ? sizeof input - at : chunk;
            expect(
                lapse_is_ok(peer_frame_reader_feed(&reader, slice_of(input + at, len), collect_frame, NULL, &error)));
        }
        expect_eq(collected_count, 3);
        expect(slice_equal(buf_slice(&collected), slice_str("abcdef")));
        expect_eq(reader.partial.len, 0);
        buf_free(&collected);
        peer_frame_reader_free(&reader);
    }
}

Test(peer_frame, a_claimed_length_allocates_nothing)
{
    struct peer_frame_reader reader;
    struct lapse_error error;
    peer_frame_reader_init(&reader, LIMIT_PEER_FRAME);
    expect(lapse_is_ok(
        peer_frame_reader_feed(&reader, slice_of((uint8_t[]){0, 0x80, 0, 0, 1}, 5), collect_frame, NULL, &error)));
    expect_leq(reader.partial.capacity, 64);
    peer_frame_reader_free(&reader);
}

Test(peer_frame, an_audit_inventory_survives_a_round_trip_unless_its_gaps_overlap)
{
    struct peer_hello hello = {.version = PEER_PROTOCOL_VERSION, .node = 2}, read;
    struct audit_inventory *inventory = &hello.health.audit;
    struct buf bytes;
    *inventory = (struct audit_inventory){.oldest = 3, .newest = 1000, .n_gaps = AUDIT_INVENTORY_GAPS};
    for (uint32_t i = 0; i < inventory->n_gaps; i++)
        inventory->gaps[i] = (struct revision_range){10 * i + 3, 10 * i + 5};
    buf_init(&bytes, 4096);
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    expect(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, NULL)));
    expect(read.health.audit.oldest == 3 && read.health.audit.newest == 1000);
    expect_eq(memcmp(read.health.audit.gaps, inventory->gaps, sizeof inventory->gaps), 0);
    inventory->gaps[1].first = inventory->gaps[0].last;
    buf_clear(&bytes);
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    expect_not(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, NULL)));
    buf_free(&bytes);
}

Test(peer_frame, faults_expiries_and_a_report_about_points_survive_a_round_trip)
{
    struct peer_hello read, hello = {.version = PEER_PROTOCOL_VERSION, .node = 2, .points = slice_str("report")};
    struct buf bytes;
    hello.health = (struct peer_health){.faults = PEER_FAULT_DISK_LOW,
                                        .clock_offset_s = 7,
                                        .certificate_expires_s = 100,
                                        .ca_expires_s = INT64_MAX,
                                        .last_backup_s = 300};
    buf_init(&bytes, 4096);
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    expect(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, NULL)));
    expect(read.health.faults == PEER_FAULT_DISK_LOW && read.health.clock_offset_s == 7);
    expect(read.health.certificate_expires_s == 100 && read.health.last_backup_s == 300);
    expect_eq(read.health.ca_expires_s, LIMIT_TIME_MS_MAX / 1000, "the time must not overflow in milliseconds");
    expect(slice_equal(read.points, hello.points));
    buf_free(&bytes);
}

Test(peer_frame, crls_and_webhooks_survive_a_round_trip_and_are_unknown_if_absent)
{
    struct peer_hello read, hello = {.version = PEER_PROTOCOL_VERSION, .node = 2};
    struct buf bytes;
    buf_init(&bytes, 4096);
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    expect(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, NULL)));
    expect(read.health.crls.n_cas == 0 && !read.health.webhooks.is_known);
    hello.health.crls = (struct crl_summary){5, CRL_SUMMARY_CAS, {[1] = {UINT64_MAX, 2, 3, 4, 5, true}}};
    for (uint32_t n = 0; n <= LIMIT_HOOKS; n += LIMIT_HOOKS) {
        hello.health.webhooks = (struct webhook_set){.is_known = true, .n = n, .name_hashes = {n}};
        buf_clear(&bytes);
        expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
        expect(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, NULL)));
        const struct crl_summary_ca *ca = &read.health.crls.cas[1];
        expect(read.health.crls.changed_s == 5 && read.health.crls.n_cas == CRL_SUMMARY_CAS && ca->id == UINT64_MAX);
        expect(ca->digest == 2 && ca->n_revoked == 3 && ca->number == 4 && ca->issued_s == 5 && ca->is_required);
        expect(read.health.webhooks.is_known && read.health.webhooks.n == n &&
               read.health.webhooks.name_hashes[0] == n);
    }
    buf_free(&bytes);
}

Test(peer_frame, a_valid_hello_survives_a_round_trip_and_invalid_ones_are_rejected)
{
    struct buf bytes;
    struct peer_hello hello = {
        .version = PEER_PROTOCOL_VERSION, .cluster = slice_str("lab-1"), .node = 2, .instance = 99};
    struct peer_hello read;
    struct lapse_error error;
    buf_init(&bytes, 4096);
    hello.refusal = slice_str("no");
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    expect(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, &error)));
    expect(read.version == PEER_PROTOCOL_VERSION && read.node == 2 && read.instance == 99);
    expect(slice_equal(read.cluster, hello.cluster) && slice_equal(read.refusal, hello.refusal));
    for (size_t len = 0; len < bytes.len; len++)
        if (lapse_is_ok(peer_hello_decode(slice_of(bytes.data, len), &read, &error)))
            expect_gt(len, 9, "cut to %zu bytes it is a Hello without a node", len);
    hello.cluster = slice_str("evil\ncluster");
    buf_clear(&bytes);
    expect(lapse_is_ok(peer_hello_encode(&hello, &bytes)));
    expect_not(lapse_is_ok(peer_hello_decode(buf_slice(&bytes), &read, &error)));
    buf_free(&bytes);
}
