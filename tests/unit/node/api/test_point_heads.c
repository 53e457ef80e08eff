/* Tests signed audit log heads on a point's stream, with a simulated audit log. The node checks the head that the point
 * has stored before it serves the point, and sends new heads to the point. */
#include <string.h>

#include "base/check.h"
#include "base/wire.h"
#include "tests/unit/node/api/point_stream_fixture.h"
#include "tests/unit/unit.h"

#define KIND(name) lapse_v1_SubscribeResponse_##name##_tag

TestSuite(point_heads, .init = fixture_begin, .fini = fixture_end);

static lapse_v1_SubscribeRequest with_head(uint64_t revision)
{
    lapse_v1_SubscribeRequest first = registration();
    lapse_v1_SignedHead *head = &first.kind.registration.head;
    first.kind.registration.has_head = true;
    head->epoch = EPOCH;
    head->revision = revision;
    head->node_id = 2;
    head->time_ms = 5;
    head->hash.size = head->public_key.size = 32;
    head->signature.size = 64;
    head->hash.bytes[31] = 9;
    head->signature.bytes[63] = 8;
    return first;
}

static void subscribe_with_head(void)
{
    lapse_v1_SubscribeRequest first = with_head(77);
    f.has_audit = true;
    f.registered_revision = 90;
    subscribe(&first);
    f.point->on_admitted(f.owner, newest());
    fixture_run();
}

Test(point_heads, a_saved_head_is_verified_before_the_point_is_served)
{
    subscribe_with_head();
    expect_eq(f.n_checks, 1);
    const struct audit_job *job = f.checks[0];
    expect_eq(job->op, AUDIT_CHECK);
    expect_eq(job->claim.epoch, EPOCH);
    expect_eq(job->claim.revision, 77);
    expect_eq(job->claim.node_id, 2);
    expect_eq(job->claim.time_ms, 5);
    expect_eq(job->claim.hash[31], 9);
    expect_eq(job->claim.signature[63], 8);
    expect_eq(job->up_to, newest(), "expected the applied revision; 90 may be an old registration");
    expect_eq(job->epoch, EPOCH);
    expect_eq(f.n_seen, 0);
    respond_to_head_check(AUDIT_AGREES, LAPSE_OK);
    expect_eq(f.seen[0].kind, KIND(registered));
    expect_eq(count_seen(KIND(snapshot_end)), 1);
}

Test(point_heads, a_head_that_the_cluster_has_lost_ends_the_stream_with_DATA_LOSS)
{
    subscribe_with_head();
    respond_to_head_check(AUDIT_ROLLBACK, LAPSE_OK);
    expect(f.ended);
    expect_eq(f.code, LAPSE_DATA_LOSS);
    expect_not_null(strstr(f.message, "operator"), "%s", f.message);
    expect_eq(f.n_seen, 0, "it was not let in");
    expect_eq(f.n_closed, 1);
}

Test(point_heads, a_forged_head_proves_nothing_and_is_refused)
{
    subscribe_with_head();
    respond_to_head_check(AUDIT_FORGED, LAPSE_OK);
    expect(f.ended);
    expect_eq(f.code, LAPSE_INVALID_ARGUMENT);
}

Test(point_heads, an_inconclusive_audit_blocks_no_point)
{
    subscribe_with_head();
    respond_to_head_check(AUDIT_UNKNOWN, LAPSE_OK);
    expect_eq(count_seen(KIND(registered)), 1);
    expect_not(f.ended);
}

Test(point_heads, an_unavailable_database_blocks_no_point)
{
    subscribe_with_head();
    respond_to_head_check(0, LAPSE_UNAVAILABLE);
    expect_eq(count_seen(KIND(registered)), 1);
    expect_not(f.ended);
}

Test(point_heads, a_busy_audit_blocks_no_point)
{
    f.audit_is_busy = true;
    subscribe_with_head();
    expect_eq(count_seen(KIND(registered)), 1);
}

Test(point_heads, a_slow_response_blocks_no_point_and_still_applies)
{
    subscribe_with_head();
    fixture_tick();
    fixture_run();
    expect_eq(f.n_seen, 0);
    f.now_ms += 600;
    fixture_tick();
    fixture_run();
    expect_eq(count_seen(KIND(registered)), 1);
    respond_to_head_check(AUDIT_ROLLBACK, LAPSE_OK);
    expect_eq(f.code, LAPSE_DATA_LOSS);
}

Test(point_heads, a_stream_that_ends_before_its_response_waits_for_nothing)
{
    subscribe_with_head();
    f.point->on_ended(f.owner, LEASE_END_REPLACED);
    fixture_run();
    expect(f.ended);
    expect_eq(f.n_checks, 0, "abandoned");
}

Test(point_heads, a_malformed_head_is_rejected_before_it_reaches_the_core)
{
    lapse_v1_SubscribeRequest first = with_head(77);
    first.kind.registration.head.hash.size = 31;
    subscribe(&first);
    expect(f.ended);
    expect_eq(f.code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(f.message, "head"));
    expect_eq(f.n_guard, 0);
}

/* --- New heads ---------------------------------------------------------------------------------------------------- */

static void make_head(uint64_t revision)
{
    struct buf bytes;
    buf_init(&bytes, 64);
    struct wire_writer writer = wire_writer(&bytes);
    wire_put_uint(&writer, 3, revision);
    CHECK(bytes.len < sizeof f.head);
    memcpy(f.head, bytes.data, bytes.len);
    f.head[bytes.len] = '\0';
    buf_free(&bytes);
    f.head_revision = revision;
}

Test(point_heads, the_newest_head_is_sent_once_and_at_most_every_30_seconds)
{
    f.has_audit = true;
    register_and_admit();
    expect_eq(count_seen(KIND(head)), 0, "there is none");
    make_head(100);
    fixture_tick();
    fixture_run();
    expect_eq(count_seen(KIND(head)), 1);
    expect_eq(last_seen(KIND(head))->revision, 100);
    make_head(105);
    fixture_tick();
    fixture_run();
    expect_eq(count_seen(KIND(head)), 1);
    f.now_ms += 30000;
    fixture_tick();
    fixture_run();
    fixture_tick();
    fixture_run();
    expect_eq(count_seen(KIND(head)), 2);
    expect_eq(last_seen(KIND(head))->revision, 105);
}

/* Returns the number of seconds until the point receives a head with this revision. */
static int wait_for_head(uint64_t revision)
{
    int seconds = 0;
    make_head(revision);
    for (f.n_seen = 0; count_seen(KIND(head)) == 0 && seconds < 100; seconds++) {
        f.now_ms += 1000;
        send_ping((uint64_t)f.now_ms);
        fixture_tick();
        fixture_run();
    }
    return seconds;
}

Test(point_heads, the_first_interval_between_heads_depends_on_the_registration_and_later_ones_do_not)
{
    f.has_audit = true;
    f.registered_revision = 1;
    register_and_admit();
    expect_eq(wait_for_head(100), 1);
    expect_eq(wait_for_head(101), 12);
    expect_eq(wait_for_head(102), 30);
}
