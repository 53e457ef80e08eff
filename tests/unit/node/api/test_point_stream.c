/* Tests a point's stream on the node's network thread: the order of steps, the messages that the point receives and may
 * send, and how the stream closes. tests/e2e/enforcement/test_enforcement.py covers the rest of the node and the
 * cluster. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/wire.h"
#include "net/grpc/grpc_client.h"
#include "node/api/limits.h"
#include "proto/api/codec.h"
#include "proto/api/encode.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "tests/unit/node/api/point_stream_fixture.h"
#include "tests/unit/unit.h"

#define KIND(name) lapse_v1_SubscribeResponse_##name##_tag
#define SAYS(name) lapse_v1_SubscribeRequest_##name##_tag

TestSuite(point_stream, .init = fixture_begin, .fini = fixture_end);

static void assert_ended(enum lapse_code code, const char *word)
{
    expect(f.ended, "the stream stays open");
    expect_eq(f.code, code, "%s: %s", lapse_code_name(f.code), f.message);
    expect_not_null(strstr(f.message, word), "\"%s\" has no \"%s\"", f.message, word);
}

static void put_in_snapshot(const char *resource)
{
    const struct grant grant = {.id = some_grant(), .state = GRANT_ACTIVE, .resource = slice_str(resource)};
    struct wire_writer writer = wire_writer(&f.snapshot);
    struct buf message;
    buf_init(&message, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(proto_encode_watch_grant(EPOCH, &grant, &message)));
    wire_put_bytes(&writer, 1, buf_slice(&message));
    buf_free(&message);
}

/* --- registration ------------------------------------------------------------------------------------------------- */

Test(point_stream, a_new_point_is_checked_registered_admitted_and_gets_a_snapshot)
{
    lapse_v1_SubscribeRequest first = registration();
    first.kind.registration.scope_count = 3;
    strcpy(first.kind.registration.scope[0], "db/test/*");
    strcpy(first.kind.registration.scope[1], "db/prod/*");
    strcpy(first.kind.registration.scope[2], "db/test/*");
    put_in_snapshot("db/prod/orders");
    f.registered_revision = 90;
    subscribe(&first);
    expect_eq(f.n_guard, 1);
    expect_eq(f.written[0].type, COMMAND_REGISTER_POINT);
    expect_str_eq(f.scope, "db/prod/* db/test/*", "sorted, each once");
    expect_str_eq(f.strings[0], "edge-1");
    expect_eq(f.written[0].register_point.lease_ms, LIMIT_LEASE_MS_DEFAULT);
    expect_eq(f.n_opened, 1);
    expect_eq(f.n_seen, 0, "nothing before the leader has admitted it");
    f.point->on_admitted(f.owner, 100);
    fixture_run();
    expect_eq(f.n_seen, 3);
    expect_eq(f.seen[0].kind, KIND(registered));
    expect_eq(f.seen[0].revision, 100);
    expect_eq(f.seen[0].mark, 90);
    expect_eq(f.seen[0].number, 3000);
    expect_eq(f.seen[0].time_us, 3, "the node's id");
    expect_eq(f.seen[1].kind, KIND(snapshot_grant));
    expect_eq(f.seen[2].kind, KIND(snapshot_end));
    expect_eq(f.seen[2].revision, 100);
    expect_eq(read_metric("lapse_point_streams"), 1);
}

Test(point_stream, the_registration_key_is_stable_per_instance_and_differs_between_instances)
{
    lapse_v1_SubscribeRequest first = registration();
    for (int i = 0; i < 3; i++) {
        first.kind.registration.instance.bytes[0] = (pb_byte_t)(i == 2);
        subscribe(&first);
        f.point->on_ended(f.owner, LEASE_END_REPLACED);
        fixture_run();
    }
    expect_arr_eq(&f.written[0].key, &f.written[1].key, sizeof f.written[0].key);
    expect_arr_neq(&f.written[0].key, &f.written[2].key, sizeof f.written[0].key);
}

Test(point_stream, P1_an_instance_whose_id_was_taken_is_fenced_and_does_not_register)
{
    lapse_v1_SubscribeRequest first = registration();
    subscribe(&first);
    expect_str_eq(f.asked_point, "", "a new instance is not looked up");
    f.point->on_ended(f.owner, LEASE_END_REPLACED);
    fixture_run();
    uint32_t written = f.n_written;
    first.kind.registration.epoch = EPOCH;
    first.kind.registration.revision = 90;
    f.superseded = true;
    subscribe(&first);
    expect_str_eq(f.asked_point, "edge-1");
    assert_ended(LAPSE_FAILED_PRECONDITION, "newer instance");
    expect_eq(last_seen(KIND(ended))->number, LEASE_END_FENCED);
    expect_eq(f.n_written, written);
}

Test(point_stream, P2_a_point_is_served_only_from_a_ring_that_has_its_admission_revision)
{
    const lapse_v1_SubscribeRequest first = registration();
    subscribe(&first);
    f.point->on_admitted(f.owner, 102);
    fixture_run();
    expect_eq(f.n_seen, 0);
    (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "x");
    fixture_run();
    expect_eq(f.n_seen, 0);
    (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "x");
    fixture_run();
    expect_eq(last_seen(KIND(snapshot_end))->revision, 102);
    f.point->on_admitted(f.owner, 103);
    fixture_run();
    expect_eq(count_seen(KIND(registered)), 1, "another leader's admission changes nothing");
}

Test(point_stream, a_lease_is_as_long_as_the_node_allows)
{
    lapse_v1_SubscribeRequest first = registration();
    first.kind.registration.lease_ms = 60000;
    subscribe(&first);
    expect_eq(f.written[0].register_point.lease_ms, 15000, "a revocation waits for a silent point no longer");
    f.point->on_admitted(f.owner, 100);
    fixture_run();
    expect_eq(last_seen(KIND(registered))->number, 15000, "the point receives the value");
}

static const struct bad_registration {
    const char *what, *id, *scope, *word;
    uint32_t lease_ms, instance_size;
    bool zero;
    enum lapse_code code;
} bad_registrations[] = {
    {"no id", "", "a/*", "point ID", 0, 16, false, LAPSE_INVALID_ARGUMENT},
    {"an id with a space", "edge 1", "a/*", "point ID", 0, 16, false, LAPSE_INVALID_ARGUMENT},
    {"no scope", "edge-1", "", "scope", 0, 16, false, LAPSE_INVALID_ARGUMENT},
    {"a scope with an asterisk inside", "edge-1", "a/*/b", "resource", 0, 16, false, LAPSE_INVALID_ARGUMENT},
    {"two patterns in one", "edge-1", "a/* b/*", "resource", 0, 16, false, LAPSE_INVALID_ARGUMENT},
    {"a lease too short", "edge-1", "a/*", "lease", 999, 16, false, LAPSE_OUT_OF_RANGE},
    {"a short instance", "edge-1", "a/*", "instance", 0, 15, false, LAPSE_INVALID_ARGUMENT},
    {"no instance", "edge-1", "a/*", "instance", 0, 0, false, LAPSE_INVALID_ARGUMENT},
    {"an instance of zeros", "edge-1", "a/*", "instance", 0, 16, true, LAPSE_INVALID_ARGUMENT},
};

Test(point_stream, a_malformed_registration_is_rejected_before_it_reaches_the_core)
{
    for (size_t i = 0; i < sizeof bad_registrations / sizeof bad_registrations[0]; i++) {
        const struct bad_registration *bad = &bad_registrations[i];
        lapse_v1_SubscribeRequest first = registration();
        lapse_v1_Registration *terms = &first.kind.registration;
        (void)snprintf(terms->id, sizeof terms->id, "%s", bad->id);
        (void)snprintf(terms->scope[0], sizeof terms->scope[0], "%s", bad->scope);
        terms->scope_count = bad->scope[0] != '\0';
        terms->lease_ms = bad->lease_ms;
        terms->instance.size = (pb_size_t)bad->instance_size;
        memset(terms->instance.bytes, bad->zero ? 0 : 1, 16);
        subscribe(&first);
        expect(f.ended, "%s", bad->what);
        assert_ended(bad->code, bad->word);
    }
    expect_eq(f.n_guard + f.n_written, 0);
}

Test(point_stream, a_scope_that_is_too_long_together_is_refused)
{
    lapse_v1_SubscribeRequest first = registration();
    first.kind.registration.scope_count = 8;
    for (int i = 0; i < 8; i++) {
        memset(first.kind.registration.scope[i], 'a' + i, 200);
        first.kind.registration.scope[i][200] = '\0';
    }
    subscribe(&first);
    assert_ended(LAPSE_INVALID_ARGUMENT, "1024");
}

Test(point_stream, the_first_message_must_be_a_registration)
{
    subscribe(&(lapse_v1_SubscribeRequest){.which_kind = SAYS(ping)});
    assert_ended(LAPSE_INVALID_ARGUMENT, "registration");
    subscribe_bytes(slice_of(NULL, 0));
    expect_not(f.ended, "none was sent yet");
    grpc_request_half_close(f.request);
    fixture_run();
    assert_ended(LAPSE_INVALID_ARGUMENT, "registration");
}

Test(point_stream, a_second_registration_ends_the_stream)
{
    const lapse_v1_SubscribeRequest again = registration();
    register_and_admit();
    send_message(&again);
    assert_ended(LAPSE_INVALID_ARGUMENT, "already registered");
}

Test(point_stream, a_malformed_message_ends_the_stream)
{
    subscribe_bytes(slice_str("\x0a\xff\xff\xff garbage"));
    assert_ended(LAPSE_INVALID_ARGUMENT, "schema");
    register_and_admit();
    (void)grpc_request_send(f.request, slice_str("\x1a\xff\x01"));
    fixture_run();
    assert_ended(LAPSE_INVALID_ARGUMENT, "schema");
    expect_eq(f.n_closed, 1);
}

Test(point_stream, a_scope_that_its_principal_may_not_guard_is_refused_without_a_write)
{
    const lapse_v1_SubscribeRequest first = registration();
    (void)lapse_fail(&f.guard, LAPSE_PERMISSION_DENIED, "not an enforcer of this scope");
    subscribe(&first);
    assert_ended(LAPSE_PERMISSION_DENIED, "not an enforcer");
    expect_eq(f.n_written, 0);
}

Test(point_stream, the_registration_result_of_the_store_is_sent_to_the_point)
{
    const lapse_v1_SubscribeRequest first = registration();
    (void)lapse_fail(&f.write, LAPSE_RESOURCE_EXHAUSTED, "too many instances of this id");
    subscribe(&first);
    assert_ended(LAPSE_RESOURCE_EXHAUSTED, "too many instances");
    expect_eq(f.n_opened, 0);
}

Test(point_stream, an_instance_that_ended_before_it_connected_is_notified)
{
    const lapse_v1_SubscribeRequest first = registration();
    (void)lapse_fail(&f.write, LAPSE_FAILED_PRECONDITION, "this instance has ended");
    subscribe(&first);
    assert_ended(LAPSE_ABORTED, "register as a new instance");
    expect_eq(last_seen(KIND(ended))->number, LEASE_END_UNKNOWN);
    expect_eq(f.n_opened, 0);
}

Test(point_stream, G8_bounded_a_principal_with_too_many_streams_is_refused)
{
    const lapse_v1_SubscribeRequest another = registration();
    register_and_admit();
    struct grpc_request *first = f.request;
    subscribe(&another);
    expect_not(f.ended);
    subscribe(&another); /* The fixture allows two streams per principal. */
    assert_ended(LAPSE_RESOURCE_EXHAUSTED, "in flight");
    f.request = first;
}

/* --- resuming ----------------------------------------------------------------------------------------------------- */

static void resume_stream(uint64_t epoch, uint64_t revision)
{
    lapse_v1_SubscribeRequest first = registration();
    first.kind.registration.epoch = epoch;
    first.kind.registration.revision = revision;
    f.registered = true;
    subscribe(&first);
    if (f.point != NULL)
        f.point->on_admitted(f.owner, newest());
    fixture_run();
}

Test(point_stream, G7_gapless_a_point_resumes_after_its_cursor)
{
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    (void)append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a");
    resume_stream(EPOCH, 101);
    expect_eq(f.n_scans, 0);
    expect_eq(f.n_seen, 2, "registered, and the revocation");
    expect_eq(f.seen[1].revision, 102);
    expect_eq(f.seen[1].number, STORE_EVENT_REVOKED);
}

Test(point_stream, a_cursor_of_another_epoch_gets_resync_and_a_snapshot)
{
    resume_stream(EPOCH - 1, 500);
    expect_eq(f.seen[1].kind, KIND(resync));
    expect_not_null(strstr(f.seen[1].text, "epoch"));
    expect_eq(f.seen[2].kind, KIND(snapshot_end));
    send_ack(101, 0);
    /* The point may not acknowledge a revision that it received from another node. */
    assert_ended(LAPSE_INVALID_ARGUMENT, "101");
}

Test(point_stream, an_evicted_cursor_gets_resync_and_a_snapshot)
{
    int64_t resyncs = read_metric("lapse_point_resyncs_total");
    resume_stream(EPOCH, 99);
    expect_eq(f.seen[1].kind, KIND(resync));
    expect_eq(last_seen(KIND(snapshot_end))->revision, 100);
    expect_eq(read_metric("lapse_point_resyncs_total"), resyncs + 1);
}

Test(point_stream, G5_a_cursor_from_before_the_registration_ends_the_instance)
{
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    f.registered_revision = 101;
    resume_stream(EPOCH, 100);
    expect_null(f.point, "the leader must not admit the instance");
    assert_ended(LAPSE_ABORTED, "register as a new instance");
    expect_eq(last_seen(KIND(ended))->number, LEASE_END_UNKNOWN);
}

Test(point_stream, G5_a_forgotten_instance_is_not_registered_again)
{
    lapse_v1_SubscribeRequest first = registration();
    first.kind.registration.epoch = EPOCH;
    first.kind.registration.revision = 100;
    subscribe(&first);
    expect_eq(f.n_written, 0);
    assert_ended(LAPSE_ABORTED, "register as a new instance");
    expect_eq(last_seen(KIND(ended))->number, LEASE_END_UNKNOWN);
}

Test(point_stream, G5_the_registration_of_a_resuming_instance_cannot_enter_the_log)
{
    f.holds_writes = true;
    resume_stream(EPOCH, 100);
    expect(f.n_asked == 1 && f.asked[0]->write.repeat_only);
    respond_to_call(f.asked[0], &(struct lapse_error){.code = LAPSE_ABORTED, .message = "retry"});
    fixture_run();
    assert_ended(LAPSE_ABORTED, "retry");
}

Test(point_stream, a_revision_that_no_quorum_knows_of_is_refused_counted_and_not_registered)
{
    int64_t lies = read_metric("lapse_point_invalid_cursors_total");
    f.quorum_revision = 100;
    resume_stream(EPOCH, 101);
    assert_ended(LAPSE_DATA_LOSS, "the cluster was rolled back");
    expect_eq(read_metric("lapse_point_invalid_cursors_total"), lies + 1);
    expect_eq(f.n_history_mismatches, 1);
    expect_eq(f.n_written, 0);
}

/* Subscribes as a new point instance, which has a position in the cluster's history but no cache to resume from. */
static void subscribe_knowing(uint64_t epoch, uint64_t revision, const struct chain_head *head)
{
    lapse_v1_SubscribeRequest first = registration();
    lapse_v1_History *known = &first.kind.registration.known;
    first.kind.registration.has_known = true;
    *known = (lapse_v1_History){.epoch = epoch, .revision = revision};
    if (head != NULL) {
        known->hash.size = sizeof head->hash;
        memcpy(known->hash.bytes, head->hash, sizeof head->hash);
    }
    subscribe(&first);
}

Test(point_stream, G5_a_new_instance_that_has_seen_more_than_the_cluster_has_is_not_registered)
{
    f.quorum_revision = 100;
    subscribe_knowing(EPOCH, 101, NULL);
    assert_ended(LAPSE_DATA_LOSS, "the cluster was rolled back");
    expect_eq(f.n_written, 0);
}

Test(point_stream, G5_a_point_that_has_seen_another_history_is_not_registered_however_long_this_one_is)
{
    const struct chain_head ours = {{1}}, theirs = {{2}};
    const struct store_event event = {.type = STORE_EVENT_REVOKED, .head = &ours};
    f.quorum_revision = append(&event);
    (void)append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a");
    subscribe_knowing(EPOCH, f.quorum_revision, &theirs);
    assert_ended(LAPSE_DATA_LOSS, "record of it differs");
    expect_eq(f.n_written, 0);
}

Test(point_stream, a_point_that_has_seen_this_history_is_registered)
{
    const struct chain_head ours = {{1}};
    const struct store_event event = {.type = STORE_EVENT_REVOKED, .head = &ours};
    f.quorum_revision = append(&event);
    subscribe_knowing(EPOCH, f.quorum_revision, &ours);
    expect_not(f.ended);
    expect_eq(f.n_written, 1);
}

Test(point_stream, a_point_receives_the_key_that_signed_a_restore)
{
    register_and_admit();
    expect_eq(strncmp(last_seen(KIND(registered))->text, "ab00", 4), 0, "%s", last_seen(KIND(registered))->text);
}

Test(point_stream, a_point_of_a_later_epoch_is_redirected)
{
    f.quorum_revision = 100;
    subscribe_knowing(EPOCH + 1, 3, NULL);
    assert_ended(LAPSE_UNAVAILABLE, "stop this node");
}

/* --- messages to the point ---------------------------------------------------------------------------------------- */

Test(point_stream, a_point_receives_only_events_of_usable_grants_in_its_scope)
{
    const struct grant counted = {
        .id = some_grant(), .state = GRANT_ACTIVE, .resource = slice_str("db/prod/a"), .max_uses = 3};
    register_and_admit();
    f.n_seen = 0;
    (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "db/prod/a");
    (void)append_event(STORE_EVENT_APPROVED, GRANT_APPROVED, "db/prod/a");
    uint64_t activated = append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    (void)append_event(STORE_EVENT_USED, GRANT_ACTIVE, "db/prod/a");
    uint64_t used = append(&(struct store_event){.type = STORE_EVENT_USED, .grant = &counted});
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/test/a");
    uint64_t wider = append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/*");
    uint64_t expired = append_event(STORE_EVENT_EXPIRED, GRANT_EXPIRED, "db/prod/a");
    uint64_t completed = append_event(STORE_EVENT_COMPLETED, GRANT_COMPLETED, "db/prod/a");
    uint64_t exhausted = append_event(STORE_EVENT_EXHAUSTED, GRANT_EXHAUSTED, "db/prod/a");
    (void)append(&(struct store_event){.type = STORE_EVENT_BARRIER_COMPLETED});
    (void)append(&(struct store_event){.type = STORE_EVENT_SESSION_STARTED});
    fixture_run();
    const uint64_t expected[] = {activated, used, wider, expired, completed, exhausted};
    expect_eq(f.n_seen, sizeof expected / sizeof expected[0]);
    for (uint32_t i = 0; i < f.n_seen; i++)
        expect_eq(f.seen[i].revision, expected[i]);
}

static void put_lock_in_snapshot(struct buf *slice, const char *target)
{
    const struct lock lock = {
        .name = slice_str(target), .kind = LOCK_RESOURCE, .target = slice_str(target), .revision = 1};
    struct wire_writer writer = wire_writer(slice);
    struct buf bytes;
    buf_init(&bytes, 1024);
    expect(lapse_is_ok(lock_encode(&lock, &bytes)));
    size_t mark = wire_begin(&writer, 1);
    wire_put_uint(&writer, 1, EPOCH);
    wire_put_bytes(&writer, KIND(snapshot_lock), buf_slice(&bytes));
    wire_end(&writer, mark);
    buf_free(&bytes);
}

Test(point_stream, a_snapshot_has_the_locks_after_the_grants)
{
    lapse_v1_SubscribeRequest first = registration();
    put_in_snapshot("db/prod/orders");
    put_lock_in_snapshot(&f.locks[0], "db/prod/a");
    put_lock_in_snapshot(&f.locks[0], "web/b");
    put_lock_in_snapshot(&f.locks[1], "web/c");
    f.n_locks = 2;
    subscribe(&first);
    f.point->on_admitted(f.owner, 100);
    fixture_run();
    const pb_size_t kinds[] = {KIND(registered),    KIND(snapshot_grant), KIND(snapshot_lock),
                               KIND(snapshot_lock), KIND(snapshot_lock),  KIND(snapshot_end)};
    expect_eq(f.n_seen, ARRAY_LEN(kinds));
    for (uint32_t i = 0; i < f.n_seen; i++)
        expect_eq(f.seen[i].kind, kinds[i]);
    expect_str_eq(f.seen[3].text, "web/b", "out of its scope, too");
    expect_str_eq(f.seen[4].text, "web/c");
    expect_eq(f.n_scans, 1);
}

static uint64_t append_lock(enum store_event_type type, enum lock_kind kind, const char *target)
{
    const struct lock lock = {.name = slice_str(target), .kind = kind, .target = slice_str(target), .revision = 1};
    struct buf bytes;
    buf_init(&bytes, 1024);
    expect(lapse_is_ok(lock_encode(&lock, &bytes)));
    const struct object object = {.kind = OBJECT_LOCK, .name = lock.name, .value = buf_slice(&bytes)};
    uint64_t revision = append(&(struct store_event){.type = type, .object = &object});
    buf_free(&bytes);
    return revision;
}

Test(point_stream, a_point_receives_subject_and_resource_locks_but_no_point_locks)
{
    register_and_admit();
    f.n_seen = 0;
    uint64_t subject = append_lock(STORE_EVENT_LOCKED, LOCK_SUBJECT, "user:dev1");
    fixture_run();
    uint64_t resource = append_lock(STORE_EVENT_LOCKED, LOCK_RESOURCE, "web/*");
    fixture_run();
    (void)append_lock(STORE_EVENT_LOCKED, LOCK_POINT, "edge-2");
    fixture_run();
    uint64_t lifted = append_lock(STORE_EVENT_UNLOCKED, LOCK_RESOURCE, "web/*");
    fixture_run();
    const struct object policy = {.kind = OBJECT_POLICY, .name = slice_str("p")};
    (void)append(&(struct store_event){.type = STORE_EVENT_POLICY_APPLIED, .object = &policy});
    fixture_run();
    const uint64_t expected[] = {subject, resource, lifted};
    expect_eq(f.n_seen, ARRAY_LEN(expected));
    for (uint32_t i = 0; i < f.n_seen; i++)
        expect_eq(f.seen[i].revision, expected[i]);
}

Test(point_stream, a_point_receives_a_grant_when_its_token_is_set)
{
    register_and_admit();
    f.n_seen = 0;
    uint64_t revision = append_event(STORE_EVENT_TOKEN_SET, GRANT_ACTIVE, "db/prod/a");
    fixture_run();
    expect_eq(f.n_seen, 1);
    expect_eq(f.seen[0].revision, revision);
}

static uint64_t append_end(enum store_event_type type, enum grant_state state, const char *resource, uint64_t barrier)
{
    const struct grant grant = {.id = some_grant(), .state = state, .resource = slice_str(resource)};
    return append(&(struct store_event){.type = type, .grant = &grant, .barrier_id = barrier});
}

Test(point_stream, a_point_receives_no_revocation_outside_its_scope)
{
    register_and_admit();
    (void)append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a", newest() + 1);
    fixture_run();
    f.n_seen = 0;
    (void)append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/test/*", newest() + 2);
    (void)append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/test/a", newest() + 1);
    fixture_run();
    expect_eq(f.n_seen, 0);
}

Test(point_stream, a_mark_covers_a_revocation_that_started_before_the_stream)
{
    (void)append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/*", newest() + 2);
    register_and_admit();
    f.n_seen = 0;
    uint64_t revision = append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/test/a", newest() + 1);
    fixture_run();
    expect_eq(f.n_seen, 1);
    expect_eq(f.seen[0].kind, KIND(progress));
    expect_eq(f.seen[0].revision, revision);
    send_ack(revision, revision);
    expect_eq(f.told[0].received, revision);
}

Test(point_stream, a_mark_covers_an_expiry_that_may_belong_to_an_earlier_revocation)
{
    (void)append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/*", newest() + 2);
    register_and_admit();
    f.n_seen = 0;
    uint64_t revision = append_event(STORE_EVENT_EXPIRED, GRANT_EXPIRED, "db/test/a");
    fixture_run();
    expect_eq(f.n_seen, 1);
    expect_eq(f.seen[0].revision, revision);
}

Test(point_stream, a_mark_covers_revoked_descendants_outside_the_scope)
{
    register_and_admit();
    f.n_seen = 0;
    (void)append_end(STORE_EVENT_COMPLETED, GRANT_COMPLETED, "db/*", newest() + 2);
    fixture_run();
    expect_eq(f.n_seen, 1, "it was sent itself");
    uint64_t last = append_event(STORE_EVENT_EXPIRED, GRANT_EXPIRED, "db/test/b");
    fixture_run();
    expect_eq(f.n_seen, 2);
    expect_eq(f.seen[1].kind, KIND(progress));
    expect_eq(f.seen[1].revision, last);
    (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "db/test/b");
    (void)append_event(STORE_EVENT_EXPIRED, GRANT_EXPIRED, "db/test/b");
    fixture_run();
    expect_eq(f.n_seen, 2, "no barrier waits for these events");
}

Test(point_stream, a_mark_covers_the_end_of_a_bulk_revocation)
{
    register_and_admit();
    f.n_seen = 0;
    uint64_t revision = append(&(struct store_event){.type = STORE_EVENT_BULK_REVOCATION_COMPLETED});
    fixture_run();
    expect_eq(f.n_seen, 1);
    expect_eq(f.seen[0].revision, revision);
}

Test(point_stream, a_point_outside_the_scope_of_a_paced_batch_gets_a_mark_for_each_half_of_the_window)
{
    static char justification[1000];
    const struct grant expired = {.state = GRANT_EXPIRED,
                                  .resource = slice_str("db/test/a"),
                                  .justification = slice_of(justification, sizeof justification)};
    memset(justification, 'x', sizeof justification);
    register_and_admit();
    f.n_seen = 0;
    for (size_t bytes = 0; bytes < 2 * LEASE_PACING_WINDOW_BYTES; bytes += sizeof justification) {
        (void)append(&(struct store_event){.type = STORE_EVENT_EXPIRED, .grant = &expired});
        fixture_iterate();
    }
    fixture_run();
    expect_eq(f.n_seen, 4);
    expect_eq(count_seen(KIND(progress)), 4);
}

Test(point_stream, a_point_does_not_read_revocations_outside_its_scope_and_its_pong_covers_them)
{
    register_and_admit();
    const uint64_t before = first_subscription()->revision;
    f.n_seen = 0;
    for (int i = 0; i < 200; i++) { /* More events than the ring holds. */
        (void)append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/test/a", newest() + 1);
        fixture_iterate();
    }
    expect_eq(first_subscription()->revision, before);
    f.renewal = (struct lease_renewal){3000, 5};
    send_message(&(lapse_v1_SubscribeRequest){.which_kind = SAYS(ping), .kind.ping = {1, before}});
    expect_eq(last_seen(KIND(pong))->mark, newest());
    const uint64_t revoked = append_end(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a", newest() + 1);
    fixture_run();
    expect_eq(last_seen(KIND(event))->revision, revoked);
    expect_eq(f.n_seen, 2);
}

Test(point_stream, G7_an_idle_point_resyncs_if_the_ring_drops_events_that_the_edge_has_not_read)
{
    register_and_admit();
    ring_reset(f.ring, EPOCH, newest() + 10, NULL); /* A Raft snapshot has replaced the store. */
    subscription_scheduler_ring_grew(&f.edge);
    fixture_run();
    expect_eq(count_seen(KIND(resync)), 1);
    expect_eq(last_seen(KIND(snapshot_end))->revision, newest());
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    fixture_run();
    expect_eq(count_seen(KIND(event)), 1);
}

Test(point_stream, an_idle_stream_gets_a_mark_every_second_regardless_of_pongs)
{
    register_and_admit();
    f.n_seen = 0;
    uint64_t revision = append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "db/prod/a");
    for (int i = 0; i < 4; i++) {
        f.now_ms += 300;
        f.point->on_pong(f.owner, (uint64_t)i, (struct lease_renewal){3000, 5});
        fixture_tick();
        fixture_run();
    }
    expect_eq(count_seen(KIND(pong)), 4);
    expect_eq(count_seen(KIND(progress)), 1);
    expect_eq(last_seen(KIND(progress))->revision, revision);
}

Test(point_stream, changed_roles_are_checked_again)
{
    register_and_admit();
    (void)append(&(struct store_event){.type = STORE_EVENT_ROLES_CHANGED});
    fixture_run();
    expect_eq(f.n_guard, 2);
    expect_not(f.ended);
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    fixture_run();
    expect_eq(count_seen(KIND(event)), 1, "the stream continues");
    (void)lapse_fail(&f.guard, LAPSE_PERMISSION_DENIED, "not an enforcer of this scope");
    first_subscription()->writable = false; /* Pause the stream, so that both events are in one batch. */
    (void)append(&(struct store_event){.type = STORE_EVENT_ROLES_CHANGED});
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/b");
    subscription_on_writable(first_subscription()->grpc);
    fixture_run();
    assert_ended(LAPSE_PERMISSION_DENIED, "not an enforcer");
    expect_eq(count_seen(KIND(event)), 1, "and nothing after it has lost its role");
    expect_eq(f.n_closed, 1, "the leases are notified immediately");
}

/* --- pings -------------------------------------------------------------------------------------------------------- */

Test(point_stream, P3_the_response_to_a_ping_depends_on_the_leases)
{
    register_and_admit();
    send_ping(41);
    expect_eq(f.n_told, 1);
    expect_eq(f.told[0].type, POINT_PING);
    expect_eq(f.told[0].sequence, 41);
    f.point->on_pong(f.owner, 41, (struct lease_renewal){2900, 123456789});
    fixture_run();
    expect_eq(last_seen(KIND(pong))->revision, 41);
    expect_eq(last_seen(KIND(pong))->number, 2900);
    expect_eq(last_seen(KIND(pong))->time_us, 123456789);
}

static void ping_confirming(uint64_t sequence, uint64_t confirmed)
{
    send_message(&(lapse_v1_SubscribeRequest){.which_kind = SAYS(ping), .kind.ping = {sequence, confirmed}});
}

Test(point_stream, an_idle_point_costs_the_core_nothing_and_gets_its_marks_in_pongs)
{
    register_and_admit();
    f.renewal = (struct lease_renewal){3000, 5};
    for (uint64_t i = 1, confirmed = newest(); i <= 5; i++) {
        ping_confirming(i, confirmed);
        expect_eq(last_seen(KIND(pong))->number, 3000);
        expect_eq(last_seen(KIND(pong))->mark, i == 1 ? 0 : newest());
        expect_eq(last_seen(KIND(pong))->has_hash, i > 1);
        confirmed = newest();
        (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "db/prod/a");
        f.now_ms += 1100;
        fixture_tick();
        fixture_run();
    }
    expect(f.n_told == 0 && f.n_woken == 0 && count_seen(KIND(progress)) == 0);
    /* A revocation may be waiting for this confirmation. */
    f.renewal.ttl_ms = 0;
    ping_confirming(6, newest() - 1);
    expect(f.n_told == 2 && f.told[0].type == POINT_ACK && f.told[1].type == POINT_PING);
    expect_eq(f.told[0].enforced, newest() - 1);
    expect(f.n_woken == 1 && f.n_told_when_woken == 2);
}

/* Sends a ping every second. Each ping confirms a new revision, which the previous pong has delivered. */
static void ping_idly(int n_seconds)
{
    for (int i = 0; i < n_seconds; i++) {
        const uint64_t confirmed = first_subscription()->sent_revision;
        (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "db/prod/a");
        f.now_ms += 1000;
        fixture_tick();
        fixture_run();
        ping_confirming(1, confirmed);
    }
}

Test(point_stream, E3_the_confirmation_of_an_idle_point_is_forwarded_once_a_minute)
{
    register_and_admit();
    f.renewal = (struct lease_renewal){3000, 5};
    for (uint32_t minute = 0; minute < 2; minute++) {
        ping_idly(59);
        expect_eq(f.n_told, minute);
        ping_idly(1);
        expect(f.n_told == minute + 1 && f.n_woken == minute + 1 && f.told[minute].type == POINT_ACK);
        expect(f.told[minute].enforced == newest() - 1 && f.told[minute].received == newest() - 1);
    }
    f.is_busy = true;
    ping_idly(60);
    expect(!f.ended && f.n_told == 3, "an overloaded core does not interrupt an idle point");
    f.is_busy = false;
    ping_idly(60);
    expect(f.n_told == 4 && f.told[3].enforced == newest() - 1);
}

Test(point_stream, G5_a_ping_confirms_nothing_that_was_not_sent)
{
    register_and_admit();
    f.renewal = (struct lease_renewal){3000, 5};
    ping_confirming(1, newest() + 1);
    assert_ended(LAPSE_INVALID_ARGUMENT, "was not sent");
    expect_eq(count_seen(KIND(pong)), 0);
}

Test(point_stream, a_point_need_not_read_events_of_other_points)
{
    register_and_admit();
    for (int i = 0; i < 200; i++) /* More events than the ring holds. */
        (void)append(&(struct store_event){.type = STORE_EVENT_POINT_REGISTERED});
    fixture_tick();
    expect_eq(first_subscription()->revision, newest());
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    (void)append(&(struct store_event){.type = STORE_EVENT_POINT_REGISTERED});
    fixture_run();
    expect(count_seen(KIND(event)) == 1 && count_seen(KIND(resync)) == 0);
}

Test(point_stream, P2_no_ping_is_processed_before_the_point_is_admitted)
{
    const lapse_v1_SubscribeRequest first = registration();
    subscribe(&first);
    send_ping(1);
    expect_not(f.ended);
    expect_eq(f.n_told, 0);
    send_ack(0, 0);
    assert_ended(LAPSE_INVALID_ARGUMENT, "registered");
}

Test(point_stream, G8_bounded_pings_past_the_rate_end_the_stream)
{
    register_and_admit();
    for (unsigned i = 0; i < LIMIT_POINT_PINGS_PER_SECOND; i++)
        send_ping(i);
    expect_not(f.ended);
    f.now_ms += 1000;
    for (unsigned i = 0; i < LIMIT_POINT_PINGS_PER_SECOND; i++)
        send_ping(i);
    expect_not(f.ended, "a second later as many may come again");
    send_ping(1);
    assert_ended(LAPSE_RESOURCE_EXHAUSTED, "pings");
    expect_eq(f.n_told, 2 * LIMIT_POINT_PINGS_PER_SECOND);
}

/* Pauses the reader and queues events until the stream is not writable. */
static void stop_reading(void)
{
    static const char prose[LIMIT_JUSTIFICATION];
    const struct grant grant = {.id = some_grant(),
                                .state = GRANT_ACTIVE,
                                .resource = slice_str("db/prod/a"),
                                .justification = slice_of(prose, sizeof prose)};
    grpc_request_pause(f.request, true);
    for (int i = 0; i < 100000 && first_subscription()->writable; i++) {
        (void)append(&(struct store_event){.type = STORE_EVENT_ACTIVATED, .grant = &grant});
        fixture_iterate();
    }
    expect_not(first_subscription()->writable);
    f.n_seen = 0;
}

Test(point_stream, G8_bounded_pongs_do_not_accumulate_for_a_point_that_does_not_read)
{
    register_and_admit();
    stop_reading();
    for (uint64_t sequence = 1; sequence <= 1000; sequence++)
        f.point->on_pong(f.owner, sequence, (struct lease_renewal){3000, 1});
    grpc_request_pause(f.request, false);
    fixture_run();
    expect_eq(count_seen(KIND(pong)), 1);
    expect_eq(last_seen(KIND(pong))->revision, 1000, "the newest");
}

Test(point_stream, G7_gapless_a_point_that_does_not_read_loses_its_cursor_and_resyncs)
{
    register_and_admit();
    stop_reading();
    for (int i = 0; i < 100; i++) /* Overflows the ring of 64 events. */
        (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/b");
    grpc_request_pause(f.request, false);
    fixture_run();
    expect_eq(count_seen(KIND(resync)), 1);
    expect_eq(last_seen(KIND(snapshot_end))->revision, newest());
}

/* If each of thousands of streams were woken by the events about all other points, starting all points at once would
 * take quadratic time. */
Test(point_stream, events_of_other_points_are_read_at_the_next_poll_and_revocations_immediately)
{
    register_and_admit();
    const struct subscription *subscription = first_subscription();
    uint64_t before = append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a");
    fixture_run();
    uint64_t newest = append_event(STORE_EVENT_POINT_REGISTERED, 0, "db/prod/a");
    fixture_run();
    expect_eq(subscription->revision, before);
    fixture_tick();
    fixture_run();
    expect_eq(subscription->revision, newest);
    (void)append_event(STORE_EVENT_POINT_REGISTERED, 0, "db/prod/a");
    newest = append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a");
    fixture_run();
    expect_eq(subscription->revision, newest);
}

/* --- acknowledged revisions --------------------------------------------------------------------------------------- */

Test(point_stream, watermarks_are_sent_to_the_leases_once_and_never_decrease)
{
    register_and_admit();
    send_ack(100, 90);
    expect_eq(f.told[0].type, POINT_ACK);
    expect_eq(f.told[0].received, 100);
    expect_eq(f.told[0].enforced, 90);
    send_ack(100, 90);
    send_ack(50, 50);
    expect_eq(f.n_told, 1, "nothing new");
    send_ack(60, 60);
    send_ack(100, 100);
    expect_eq(f.n_told, 2);
    expect_eq(f.told[1].enforced, 100);
}

Test(point_stream, G5_an_ack_of_what_was_never_sent_ends_the_stream)
{
    int64_t lies = read_metric("lapse_point_invalid_acks_total");
    register_and_admit();
    (void)append_event(STORE_EVENT_REQUESTED, GRANT_PENDING, "db/prod/a"); /* Not sent to the point. */
    send_ack(101, 0);
    assert_ended(LAPSE_INVALID_ARGUMENT, "101");
    expect_eq(f.n_told, 0);
    expect_eq(read_metric("lapse_point_invalid_acks_total"), lies + 1);
}

Test(point_stream, G5_enforced_above_received_ends_the_stream)
{
    register_and_admit();
    send_ack(90, 91);
    assert_ended(LAPSE_INVALID_ARGUMENT, "enforced");
    expect_eq(f.n_told, 0);
}

Test(point_stream, in_another_epoch_nothing_of_the_old_one_may_be_acknowledged)
{
    register_and_admit();
    ring_reset(f.ring, EPOCH + 1, 50, NULL); /* the cluster was restored from a backup */
    subscription_scheduler_ring_grew(&f.edge);
    fixture_run();
    expect_eq(count_seen(KIND(resync)), 1);
    expect_eq(last_seen(KIND(snapshot_end))->epoch, EPOCH + 1);
    send_ack(50, 50);
    expect_not(f.ended);
    send_ack(100, 50);
    assert_ended(LAPSE_INVALID_ARGUMENT, "100");
}

Test(point_stream, what_was_received_elsewhere_may_be_acknowledged_again)
{
    (void)append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/a");
    resume_stream(EPOCH, 101);
    send_ack(101, 101);
    expect_not(f.ended);
    expect_eq(f.told[0].received, 101);
}

Test(point_stream, a_point_receives_the_end_of_another_instance_only_if_its_report_can_be_evidence)
{
    static const char own[] = "spiffe://example.org/workload/proxy1";
    static const struct {
        const char *principal, *id, *locations;
        bool is_sent;
    } cases[] = {{own, "edge-1", "", true},
                 {own, "edge-2", "db/* server-b\ndb/* server-a", true},
                 {own, "edge-2", "db/prod/* server-b", false},
                 {own, "edge-2", "", false},
                 {"user:other", "edge-1", "db/prod/* server-a", false}};
    const lapse_v1_SubscribeRequest first = registration();
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    struct wire_writer writer = wire_writer(&bytes);
    size_t mark = wire_begin(&writer, SAYS(registration));
    expect(lapse_is_ok(proto_encode(lapse_v1_Registration_fields, &first.kind.registration, &bytes)));
    wire_put_bytes(&writer, 15, slice_str("db/prod/* server-a"));
    wire_end(&writer, mark);
    subscribe_bytes(buf_slice(&bytes));
    buf_free(&bytes);
    expect_not(f.ended, "%s", f.message);
    f.point->on_admitted(f.owner, newest());
    fixture_run();
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct point ended = {.id = slice_str(cases[i].id),
                                    .principal = slice_str(cases[i].principal),
                                    .instance = {{9}},
                                    .locations = slice_str(cases[i].locations)};
        f.n_seen = 0;
        (void)append(&(struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &ended});
        fixture_run();
        expect_eq(count_seen(KIND(event)), cases[i].is_sent, "case %zu", i);
    }
}

Test(point_stream, a_point_receives_only_the_exposure_of_its_own_unconfirmed_revocation)
{
    static const struct exposure exposures[] = {{.id = 1, .kind = EXPOSURE_UNCONFIRMED, .instance = {{9}}},
                                                {.id = 2, .kind = EXPOSURE_SESSION, .instance = {{1, 2, 3, 4}}},
                                                {.id = 3, .kind = EXPOSURE_UNCONFIRMED, .instance = {{1, 2, 3, 4}}}};
    uint64_t revision = 0;
    register_and_admit();
    for (size_t i = 0; i < ARRAY_LEN(exposures); i++) {
        struct buf bytes;
        buf_init(&bytes, LIMIT_OBJECT_BYTES);
        struct wire_writer writer = wire_writer(&bytes);
        exposure_write(&writer, &exposures[i]);
        revision = append(&(struct store_event){.type = STORE_EVENT_EXPOSURE_OPENED,
                                                .object = &(struct object){.value = buf_slice(&bytes)}});
        buf_free(&bytes);
        fixture_run();
    }
    expect_eq(count_seen(KIND(event)), 1);
    expect_eq(last_seen(KIND(event))->revision, revision);
}

Test(point_stream, a_stream_that_stays_silent_past_its_lease_is_closed)
{
    register_and_admit();
    f.now_ms += 1000;
    send_ping(1);
    f.now_ms += LIMIT_LEASE_MS_DEFAULT + LIMIT_POINT_SILENT_MS - 1;
    fixture_tick();
    fixture_run();
    expect_not(f.ended);
    f.now_ms += 1;
    fixture_tick();
    fixture_run();
    assert_ended(LAPSE_UNAVAILABLE, "has not sent a ping");
}

Test(point_stream, G8_bounded_messages_past_the_rate_end_the_stream)
{
    register_and_admit();
    for (unsigned i = 0; i <= LIMIT_POINT_MESSAGES_PER_SECOND && !f.ended; i++)
        send_ack(1, 1);
    assert_ended(LAPSE_RESOURCE_EXHAUSTED, "messages");
}

/* --- closing ------------------------------------------------------------------------------------------------------ */

static const struct ending {
    enum lease_end why;
    enum lapse_code code;
    bool told;
} endings[] = {{LEASE_END_EXPIRED, LAPSE_ABORTED, true},
               {LEASE_END_FENCED, LAPSE_FAILED_PRECONDITION, true},
               {LEASE_END_UNKNOWN, LAPSE_ABORTED, true},
               {LEASE_END_REPLACED, LAPSE_ABORTED, false}};

/* Ends the instance while its connection is full, and then reads all output. */
static void end_with_backlog(enum lease_end reason)
{
    register_and_admit();
    stream_pause_reading(f.transport, true);
    stop_reading();
    f.point->on_ended(f.owner, reason);
    grpc_request_pause(f.request, false);
    stream_pause_reading(f.transport, false);
    fixture_run();
    expect(f.ended);
}

Test(point_stream, only_the_backlog_of_an_expired_instance_is_discarded)
{
    for (size_t i = 0; i < ARRAY_LEN(endings); i++) {
        if (endings[i].why == LEASE_END_EXPIRED)
            continue;
        end_with_backlog(endings[i].why);
        expect_eq(f.code, endings[i].code);
        expect(f.n_seen > 1);
    }
    end_with_backlog(LEASE_END_EXPIRED);
    expect_eq(f.code, LAPSE_UNAVAILABLE);
    expect_eq(f.n_seen, 0);
}

Test(point_stream, an_ended_instance_receives_the_reason)
{
    for (size_t i = 0; i < sizeof endings / sizeof endings[0]; i++) {
        f.n_seen = 0;
        register_and_admit();
        f.point->on_ended(f.owner, endings[i].why);
        fixture_run();
        expect(f.ended);
        expect_eq(f.code, endings[i].code);
        expect_eq(count_seen(KIND(ended)), endings[i].told);
        if (endings[i].told)
            expect_eq(last_seen(KIND(ended))->number, (uint32_t)endings[i].why);
        expect_eq(f.n_closed, i + 1);
    }
}

static void send_goodbye(void)
{
    send_message(&(lapse_v1_SubscribeRequest){.which_kind = SAYS(goodbye)});
}

Test(point_stream, a_deregistration_ends_the_stream_when_the_end_of_the_instance_is_committed)
{
    const struct point other = {.instance = {{9}}}, me = {.instance = {{1, 2, 3, 4}}};
    register_and_admit();
    f.n_seen = 0;
    send_goodbye();
    expect_eq(f.told[0].type, POINT_DEREGISTER);
    send_ping(1);
    expect_eq(f.n_told, 1, "the point no longer permits anything, and gets no renewal");
    (void)append(&(struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &other});
    (void)append_event(STORE_EVENT_ACTIVATED, GRANT_ACTIVE, "db/prod/a");
    grpc_request_half_close(f.request);
    fixture_run();
    expect_not(f.ended);
    expect_eq(f.n_seen, 0);
    (void)append(&(struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &me});
    fixture_run();
    assert_ended(LAPSE_OK, "");
}

Test(point_stream, an_unconfirmed_deregistration_times_out)
{
    register_and_admit();
    send_goodbye();
    f.now_ms += LIMIT_POINT_LEAVE_MS - 1;
    fixture_tick();
    fixture_run();
    expect_not(f.ended);
    f.now_ms += 1;
    fixture_tick();
    fixture_run();
    assert_ended(LAPSE_OK, "");
}

Test(point_stream, a_deregistration_during_registration_is_submitted_after_it)
{
    const lapse_v1_SubscribeRequest first = registration();
    f.holds_writes = true;
    subscribe(&first);
    send_goodbye();
    expect_eq(f.n_told, 0);
    respond_to_call(f.asked[0], &f.write);
    fixture_run();
    expect_eq(f.told[0].type, POINT_DEREGISTER);
}

Test(point_stream, a_silent_point_that_has_not_deregistered_is_disconnected)
{
    register_and_admit();
    grpc_request_half_close(f.request);
    fixture_run();
    assert_ended(LAPSE_OK, "");
    expect_eq(f.n_closed, 1);
}

Test(point_stream, a_stopping_node_disconnects_its_points)
{
    register_and_admit();
    subscription_end_all(&f.edge);
    fixture_run();
    assert_ended(LAPSE_UNAVAILABLE, "stopping");
    expect_eq(f.n_closed, 1);
}

Test(point_stream, an_overloaded_core_ends_the_stream)
{
    register_and_admit();
    f.is_busy = true;
    send_ping(1);
    assert_ended(LAPSE_RESOURCE_EXHAUSTED, "overloaded");
}

Test(point_stream, a_second_stream_closes_at_the_end_event_of_its_own_instance)
{
    const struct point own = {.instance = {{1, 2, 3, 4}}}, other = {.instance = {{5}}};
    open_second_stream();
    (void)append(&(struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &other});
    const uint64_t last = append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/orders");
    fixture_run();
    expect_not(f.ended, "%s", f.message);
    (void)append(&(struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &own});
    (void)append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "db/prod/orders");
    fixture_run();
    expect(f.ended && f.code == LAPSE_ABORTED);
    expect_eq(f.seen[f.n_seen - 1].revision, last);
}
