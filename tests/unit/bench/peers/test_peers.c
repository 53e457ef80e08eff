/* Tests the exact messages between the benchmark and the compared systems, and how items are stored in them. */
#include <stdio.h>

#include "bench/peers/etcd/etcd_messages.h"
#include "bench/peers/kinds.h"
#include "bench/peers/peer.h"
#include "tests/unit/unit.h"

#define BYTES(...) slice_of((const uint8_t[]){__VA_ARGS__}, sizeof((const uint8_t[]){__VA_ARGS__}))

/* --- items -------------------------------------------------------------------------------------------------------- */

Test(bench_peers, a_key_identifies_its_item)
{
    static const uint32_t items[] = {0, 42, 99999999, 100000000, UINT32_MAX};
    for (size_t i = 0; i < sizeof items / sizeof items[0]; i++) {
        char key[PEER_KEY_SIZE];
        uint32_t item = 7;
        peer_key(key, items[i]);
        expect(peer_item(slice_str(key), &item), "%s", key);
        expect_eq(item, items[i], "%s", key);
    }
}

Test(bench_peers, other_keys_are_no_items)
{
    static const char *const keys[] = {"",
                                       "items/",
                                       "item/00000001",
                                       "quiet/00000001",
                                       "items/0000x",
                                       "items/-1",
                                       "items/4294967296",
                                       "items/000000000000000001",
                                       "items/ 1"};
    uint32_t item = 7;
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        expect(!peer_item(slice_str(keys[i]), &item), "%s", keys[i]);
}

Test(bench_peers, values_are_200_bytes_and_differ)
{
    char one[PEER_VALUE_LEN + 1], other[PEER_VALUE_LEN + 1];
    peer_value(one, 1);
    peer_value(other, UINT32_MAX);
    expect_eq(strlen(one), 200);
    expect_eq(strlen(other), 200);
    expect_str_neq(one, other);
}

Test(bench_peers, items_from_the_configured_number_on_are_quiet)
{
    struct system system = {.quiet_from = 0};
    expect(!system_is_quiet(&system, 0) && !system_is_quiet(&system, 1000));
    system.quiet_from = 10;
    expect(!system_is_quiet(&system, 9) && system_is_quiet(&system, 10));
}

/* --- startup ------------------------------------------------------------------------------------------------------ */

Test(bench_peers, endpoints_and_tunings_are_checked)
{
    static const struct {
        const char *endpoints, *tuning;
        enum lapse_code code;
    } given[] = {{"a:1,b:2,c:3", "default", LAPSE_OK},
                 {"a:1", "tuned", LAPSE_OK},
                 {"a:1", "quickest", LAPSE_INVALID_ARGUMENT},
                 {"", "default", LAPSE_INVALID_ARGUMENT},
                 {"a", "default", LAPSE_INVALID_ARGUMENT},
                 {"a:1,,b:2", "default", LAPSE_INVALID_ARGUMENT},
                 {"a:1,a:2,a:3,a:4,a:5,a:6,a:7,a:8", "default", LAPSE_INVALID_ARGUMENT}};
    for (size_t i = 0; i < sizeof given / sizeof given[0]; i++) {
        struct peer peer = {0};
        struct lapse_error error;
        const struct system_options options = {.nodes = 3, .tuning = given[i].tuning, .endpoints = given[i].endpoints};
        lapse_result result = peer_begin(&peer, &kind_etcd, &options, "etcd", 1, &error);
        expect_eq(result.code, given[i].code, "%s %s", given[i].endpoints, given[i].tuning);
        peer_end(&peer);
    }
}

Test(bench_peers, a_missing_program_is_reported_with_its_package)
{
    struct peer peer = {0};
    struct lapse_error error;
    const struct system_options options = {.nodes = 3};
    lapse_result result = peer_begin(&peer, &kind_etcd, &options, "no-such-program", 1, &error);
    expect_eq(result.code, LAPSE_NOT_FOUND);
    expect_str_eq(error.message, "no-such-program is not installed: install etcd-server");
    peer_end(&peer);
}

Test(bench_peers, the_report_has_the_flags_but_not_the_locations)
{
    struct peer_args args = {0};
    peer_add_location_arg(&args, "--data-dir=%s", "/somewhere");
    peer_flag(&args, "--heartbeat-interval=%d", 20);
    peer_flag(&args, "%s", "");
    expect_str_eq(args.flags, "--heartbeat-interval=20 \"\"");
    expect_eq(args.n, 3);
    expect_str_eq(args.at[0], "--data-dir=/somewhere");
    expect_str_eq(args.at[2], "");
    expect_null(args.at[3]);
}

/* --- etcd --------------------------------------------------------------------------------------------------------- */

static struct buf out;

static void buf_begin(void)
{
    buf_init(&out, 4096);
}

static void buf_end(void)
{
    buf_free(&out);
}

TestSuite(etcd_messages, .init = buf_begin, .fini = buf_end);

Test(etcd_messages, requests_are_as_documented)
{
    etcd_put_request(&out, slice_str("k"), slice_str("v"), 300);
    expect(slice_equal(buf_slice(&out), BYTES(0x0a, 1, 'k', 0x12, 1, 'v', 0x18, 0xac, 2)));
    buf_clear(&out);
    etcd_delete_request(&out, slice_str("k"));
    expect(slice_equal(buf_slice(&out), BYTES(0x0a, 1, 'k')));
    buf_clear(&out);
    etcd_lease_request(&out, 10);
    expect(slice_equal(buf_slice(&out), BYTES(0x08, 10)));
    buf_clear(&out);
    etcd_watch_request(&out, slice_str("a"), slice_str("b"), 0);
    expect(slice_equal(buf_slice(&out), BYTES(0x0a, 9, 0x0a, 1, 'a', 0x12, 1, 'b', 0x2a, 1, 0)));
    buf_clear(&out);
    etcd_watch_request(&out, slice_str("a"), slice_str("b"), 7);
    expect(slice_equal(buf_slice(&out), BYTES(0x0a, 11, 0x0a, 1, 'a', 0x12, 1, 'b', 0x18, 7, 0x2a, 1, 0)));
}

Test(etcd_messages, a_lease_has_an_id)
{
    uint64_t lease = 0;
    expect(etcd_parse_lease_response(BYTES(0x0a, 2, 0x08, 1, 0x10, 0x96, 1, 0x18, 10), &lease));
    expect_eq(lease, 150);
    expect(!etcd_parse_lease_response(BYTES(0x18, 10), &lease));
    expect(!etcd_parse_lease_response(BYTES(0x10), &lease));
}

Test(etcd_messages, a_status_identifies_the_leader)
{
    struct etcd_status status;
    expect(etcd_parse_status_response(
        BYTES(0x0a, 6, 0x10, 7, 0x18, 9, 0x20, 3, 0x12, 3, '3', '.', '4', 0x18, 5, 0x20, 8), &status));
    expect_eq(status.member, 7);
    expect_eq(status.revision, 9);
    expect_eq(status.term, 3);
    expect_eq(status.leader, 8);
    expect(slice_equal(status.version, slice_str("3.4")));
    expect(!etcd_parse_status_response(BYTES(0x12, 3, '3', '.', '4'), &status), "the response names no member");
    expect(!etcd_parse_status_response(BYTES(0x0a, 9, 0x10), &status), "cut off");
}

struct heard {
    uint32_t created, canceled, deleted;
    uint64_t revision;
    char last[16], reason[16];
};

static void on_created(void *arg, uint64_t revision)
{
    ((struct heard *)arg)->revision = revision;
    ((struct heard *)arg)->created++;
}

static void on_deleted(void *arg, struct slice key, uint64_t revision)
{
    struct heard *heard = arg;
    heard->revision = revision;
    heard->deleted++;
    expect(slice_to_cstr(key, heard->last, sizeof heard->last));
}

static void on_canceled(void *arg, struct slice reason)
{
    struct heard *heard = arg;
    heard->canceled++;
    expect(slice_to_cstr(reason, heard->reason, sizeof heard->reason));
}

static const struct etcd_watch_handler handler = {on_created, on_deleted, on_canceled};

Test(etcd_messages, a_watch_reports_only_deletions)
{
    struct heard heard = {0};
    expect(etcd_parse_watch_response(BYTES(0x0a, 2, 0x18, 5, 0x18, 1), &handler, &heard));
    expect_eq(heard.revision, 5);
    expect_eq(heard.created, 1);
    /* A put of "p", deletions of "d" and "e". */
    expect(etcd_parse_watch_response(BYTES(0x5a, 5, 0x12, 3, 0x0a, 1, 'p', 0x5a, 7, 0x08, 1, 0x12, 3, 0x0a, 1, 'd',
                                           0x5a, 9, 0x08, 1, 0x12, 5, 0x0a, 1, 'e', 0x18, 8),
                                     &handler, &heard));
    expect_eq(heard.deleted, 2);
    expect_str_eq(heard.last, "e");
    expect_eq(heard.revision, 8);
    expect(!etcd_parse_watch_response(BYTES(0x5a, 7, 0x08, 1, 0x12, 9, 0x0a, 1, 'd'), &handler, &heard));
    expect_eq(heard.created + heard.canceled, 1);
}

Test(etcd_messages, a_refused_watch_is_canceled_and_not_created)
{
    struct heard heard = {0};
    expect(etcd_parse_watch_response(BYTES(0x18, 1, 0x20, 1, 0x32, 2, 'n', 'o'), &handler, &heard));
    expect_eq(heard.created, 0);
    expect_eq(heard.canceled, 1);
    expect_str_eq(heard.reason, "no");
}
