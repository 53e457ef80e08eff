/* Tests calls that wait for a barrier, using a real store. The test simulates the clock, the network thread and the
 * leader. */
#include <pb_decode.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/handlers/barrier_wait.h"
#include "node/handlers/handlers_internal.h"
#include "node/limits.h"
#include "node/points/leases.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/grants.pb.h"
#include "store/limits.h"
#include "tests/unit/node/exposure_report.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define MS 1000ll
#define RECEIVED lapse_v1_WaitLevel_RECEIVED
#define ENFORCED lapse_v1_WaitLevel_ENFORCED

/* --- replacements for the core ------------------------------------------------------------------------------------ */

static struct mailbox mailbox;
static struct turns turns;
static const struct core_context context = {.mailbox = &mailbox, .turns = &turns, .has_quorum = true};
static struct barrier_tracker tracker;
static struct handlers handlers;
static struct store *store;
static uv_loop_t loop;
static int64_t now_us;
static int follows;
static uint32_t caller_roles = ROLE_OPERATOR;
static uint64_t next_grant, next_instance;

int64_t clock_boot_us(void)
{
    return now_us;
}

int64_t clock_boot_ms(void)
{
    return now_us / 1000;
}

int64_t clock_wall_ms(void)
{
    return now_us / 1000;
}

struct lease_node *leases_node(struct leases *any)
{
    (void)any;
    return NULL;
}

void lease_node_follow(struct lease_node *node, uint64_t barrier)
{
    (void)node;
    (void)barrier;
    follows++;
}

void lease_node_unfollow(struct lease_node *node, uint64_t barrier)
{
    (void)node;
    (void)barrier;
    follows--;
}

const struct store *replica_store(const struct replica *replica)
{
    (void)replica;
    return store;
}

uint32_t core_call_roles(const struct core_call *call)
{
    (void)call;
    return caller_roles;
}

lapse_result grants_append_members(struct core_call *call, const struct grant *grant, uint32_t field)
{
    (void)call;
    (void)field;
    expect_eq(grant->bundle_size, 0);
    return lapse_ok();
}

void core_call_respond(struct core_call *call)
{
    core_call_return(call);
}

void core_call_refuse(struct core_call *call, enum lapse_code code, const char *message)
{
    (void)lapse_fail(&call->error, code, "%s", message);
    core_call_respond(call);
}

void core_call_finish(struct core_call *call, lapse_result encoded)
{
    expect(lapse_is_ok(encoded));
    core_call_return(call);
}

/* --- the store and the calls -------------------------------------------------------------------------------------- */

static void setup(void)
{
    store = fixture_store(NULL);
    now_us = 1000 * MS;
    CHECK(uv_loop_init(&loop) == 0);
    mailbox_init(&mailbox, &loop, 100, METRIC_EDGE_MAIL);
    turns_init(&turns);
    handlers.barrier_waits = barrier_waits_new(&context, NULL, &tracker);
}

static void teardown(void)
{
    barrier_waits_end(handlers.barrier_waits);
    expect_eq(follows, 0, "%d barriers are still followed", follows);
    mailbox_close(&mailbox);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    barrier_waits_free(handlers.barrier_waits);
    CHECK(uv_loop_close(&loop) == 0);
    store_free(store);
}

TestSuite(barrier_wait, .init = setup, .fini = teardown);

static void on_event(void *arg, const struct store_event *event)
{
    (void)arg;
    barrier_waits_on_event(handlers.barrier_waits, event);
}

static struct store_outcome apply_command(const struct command *command)
{
    struct store_outcome outcome;
    store_apply(store, command, T0 + now_us / 1000, on_event, NULL, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    return outcome;
}

static struct random_id point_that_ends(const char *id, enum termination_mode ends)
{
    struct random_id instance = {{(uint8_t)++next_instance}};
    const struct command command = {.type = COMMAND_REGISTER_POINT,
                                    .key = fixture_key(1000 + next_instance),
                                    .principal = slice_str("user:ep"),
                                    .register_point = {.point = slice_str(id),
                                                       .instance = instance,
                                                       .scope = slice_str("db/*"),
                                                       .lease_ms = 3000,
                                                       .feature_level = level_newest(),
                                                       .ends = ends}};
    (void)apply_command(&command);
    return instance;
}

static struct random_id point(const char *id)
{
    return point_that_ends(id, TERMINATION_ALWAYS);
}

static uint64_t active_grant(void)
{
    uint64_t number = ++next_grant;
    struct command request = fixture_request(number), approve = fixture_about(COMMAND_APPROVE, number, "user:app1");
    (void)apply_command(&request);
    (void)apply_command(&approve);
    return number;
}

static struct store_outcome revoke_grant(uint64_t number)
{
    struct command command = fixture_about(COMMAND_REVOKE, number, "user:ops");
    command.key = fixture_key(5000 + number);
    return apply_command(&command);
}

static void record_receipt(uint64_t barrier, struct random_id instance, enum receipt_level level)
{
    const struct receipt receipt = {.barrier = barrier, .instance = instance, .level = level, .time_ms = 1};
    struct buf bytes;
    buf_init(&bytes, 4096);
    CHECK(lapse_is_ok(receipts_add(&bytes, &receipt)));
    const struct command command = {.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)};
    (void)apply_command(&command);
    buf_free(&bytes);
}

/* The point reports a session of the newest grant, and confirms the revocation. */
static void fail_session(uint64_t barrier, struct random_id instance, const char *reason)
{
    struct buf report;
    buf_init(&report, LIMIT_EXPOSURE_REPORT_BYTES);
    encode_exposure_report(&report, 2, fixture_id(next_grant), reason);
    (void)apply_command(&(struct command){.type = COMMAND_REPORT_EXPOSURES,
                                          .principal = slice_str("user:ep"),
                                          .report_exposures = {.instance = instance, .report = buf_slice(&report)}});
    buf_free(&report);
    record_receipt(barrier, instance, RECEIPT_ENFORCED);
}

static void on_answered(struct core_call *call)
{
    bool *answered = call->owner;
    expect_not(*answered, "answered twice");
    *answered = true;
}

static struct core_call *new_call(enum core_op op, uint32_t wait, int64_t wait_ms, bool *answered)
{
    struct core_call *call = core_call_new(op, "user:ops", 5000);
    *answered = false;
    call->context = &context;
    call->handlers = &handlers;
    call->owner = answered;
    call->on_response = on_answered;
    call->state.wait.level = wait;
    call->state.wait.until_us = now_us + wait_ms * MS;
    return call;
}

/* Submits a Revoke call that waits up to a second. */
static struct core_call *submit_revoke(struct store_outcome outcome, uint32_t wait, bool *answered)
{
    struct core_call *call = new_call(CORE_WRITE, wait, 1000, answered);
    call->revision = outcome.revision;
    barrier_wait_on_mutation(call, &outcome);
    return call;
}

static void flush_barriers(void)
{
    barrier_waits_flush(handlers.barrier_waits);
}

static void advance_time(int64_t ms)
{
    now_us += ms * MS;
    flush_barriers();
}

static void expect_error(const struct core_call *call, enum lapse_code code, const char *text)
{
    expect_eq(call->error.code, code, "%s: %s", lapse_code_name(call->error.code), call->error.message);
    expect_not_null(strstr(call->error.message, text), "%s", call->error.message);
}

static struct lease_progress_point progress_point(const char *id, uint8_t level, uint32_t left_ms)
{
    struct lease_progress_point point = {.level = level, .left_ms = left_ms};
    (void)snprintf(point.point, sizeof point.point, "%s", id);
    return point;
}

static void report_progress(uint64_t barrier, struct lease_progress_point *points, uint32_t n)
{
    const struct lease_progress progress = {.barrier = barrier, .n = n, .points = points};
    barrier_tracker_record_progress(&tracker, &progress);
    flush_barriers();
}

#define WAITING lapse_v1_ReceiptLevel_RECEIPT_WAITING
#define HAS_RECEIVED lapse_v1_ReceiptLevel_RECEIPT_RECEIVED

/* --- Revoke ------------------------------------------------------------------------------------------------------- */

Test(barrier_wait, without_points_a_revocation_is_enforced_immediately)
{
    bool answered;
    struct core_call *call = submit_revoke(revoke_grant(active_grant()), ENFORCED, &answered);
    expect(answered);
    expect_error(call, LAPSE_OK, "");
    expect_eq(follows, 0);
    core_call_free(call);
}

Test(barrier_wait, a_wait_ends_with_the_last_receipt_and_returns_the_barrier)
{
    struct random_id one = point("edge-1"), two = point("edge-2");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    record_receipt(outcome.revision, one, RECEIPT_ENFORCED);
    flush_barriers();
    expect_not(answered);
    (void)apply_command(&(struct command){.type = COMMAND_DEREGISTER_POINT,
                                          .deregister_point = {.instance = two, .cause = POINT_END_LEASE_EXPIRED}});
    flush_barriers();
    expect(answered);
    expect_error(call, LAPSE_OK, "");
    lapse_v1_MutationResponse *message = mem_calloc(1, sizeof *message);
    expect(lapse_is_ok(proto_decode(lapse_v1_MutationResponse_fields, buf_slice(&call->response), message, NULL)));
    expect_eq(message->revision, outcome.revision, "the revision is the revocation's own");
    expect_eq(message->grant.state, lapse_v1_GrantState_REVOKED);
    expect(message->barrier.done);
    expect_eq(message->barrier.id, outcome.revision);
    expect_eq(message->barrier.enforced, 1);
    expect_eq(message->barrier.lease_expired, 1);
    free(message);
    core_call_free(call);
}

Test(barrier_wait, a_session_that_could_not_be_ended_aborts_the_wait_and_is_reported)
{
    struct random_id one = point("edge-1"), two = point("edge-2");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered, received;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    struct core_call *modest = submit_revoke(outcome, RECEIVED, &received);
    fail_session(outcome.revision, one, "pts/3 would not die");
    record_receipt(outcome.revision, two, RECEIPT_ENFORCED);
    flush_barriers();
    expect(answered && received);
    expect_error(call, LAPSE_ABORTED, "FAILED: edge-1: pts/3 would not die");
    expect_null(strstr(call->error.message, "edge-2"));
    expect_error(modest, LAPSE_OK, "");
    core_call_free(call);
    core_call_free(modest);
}

Test(barrier_wait, an_overlong_reason_is_truncated_in_the_message)
{
    char reason[LIMIT_RECEIPT_REASON + 1] = "the server db2 is silent: ";
    struct random_id one = point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    for (size_t len = strlen(reason); len + 2 <= LIMIT_RECEIPT_REASON; len += 2)
        memcpy(reason + len, "\u00e4", 3);
    fail_session(outcome.revision, one, reason);
    flush_barriers();
    expect_error(call, LAPSE_ABORTED, "FAILED: edge-1: the server db2 is silent: \u00e4");
    expect_error(call, LAPSE_ABORTED, "\u00e4. New access is denied");
    core_call_free(call);
}

Test(barrier_wait, points_that_cannot_terminate_sessions_are_listed_and_the_wait_fails)
{
    struct random_id one = point_that_ends("edge-1", TERMINATION_NONE), two = point("edge-2");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered, received;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    struct core_call *modest = submit_revoke(outcome, RECEIVED, &received);
    record_receipt(outcome.revision, one, RECEIPT_ENFORCED);
    record_receipt(outcome.revision, two, RECEIPT_ENFORCED);
    flush_barriers();
    expect(answered && received);
    expect_error(call, LAPSE_ABORTED,
                 "NOT ENDED: edge-1: the point only checks access and cannot terminate sessions. New access");
    expect_error(modest, LAPSE_OK, "");
    core_call_free(call);
    core_call_free(modest);
}

/* Revokes a grant, and submits a call that waits for its barrier for up to `wait_ms`. */
static struct core_call *revoke_and_wait(uint32_t wait, int64_t wait_ms, bool *answered)
{
    const struct store_outcome outcome = revoke_grant(active_grant());
    struct core_call *call = new_call(CORE_WRITE, wait, wait_ms, answered);
    barrier_wait_on_mutation(call, &outcome);
    flush_barriers();
    return call;
}

Test(barrier_wait, a_barrier_that_completes_soon_needs_no_progress_reports)
{
    const struct random_id instance = point("edge-1");
    bool answered;
    struct core_call *call = revoke_and_wait(ENFORCED, 5000, &answered);
    advance_time(200);
    expect_eq(follows, 0);
    record_receipt(call->state.wait.barrier, instance, RECEIPT_ENFORCED);
    flush_barriers();
    expect(answered);
    advance_time(5000);
    expect_eq(follows, 0);
    core_call_free(call);
}

Test(barrier_wait, a_slow_barrier_is_followed_long_before_the_call_times_out)
{
    point("edge-1");
    bool answered;
    struct core_call *call = revoke_and_wait(ENFORCED, 5000, &answered);
    expect_eq(barrier_waits_next_due_us(handlers.barrier_waits), now_us + 250 * MS);
    advance_time(250);
    expect_eq(follows, 1);
    advance_time(4750);
    expect(answered);
    expect_eq(follows, 0);
    core_call_free(call);
}

Test(barrier_wait, a_call_with_a_short_timeout_follows_the_barrier_at_once)
{
    point("edge-1");
    bool answered;
    struct core_call *call = revoke_and_wait(ENFORCED, 100, &answered);
    expect_eq(follows, 1);
    advance_time(100);
    core_call_free(call);
}

Test(barrier_wait, a_call_that_waits_until_received_follows_the_barrier_at_once)
{
    point("edge-1");
    bool enforced_answered, received_answered;
    struct core_call *enforced = revoke_and_wait(ENFORCED, 5000, &enforced_answered);
    struct core_call *received = new_call(CORE_WRITE, RECEIVED, 5000, &received_answered);
    barrier_wait_on_mutation(received, &(struct store_outcome){.revision = enforced->state.wait.barrier});
    expect_eq(follows, 1);
    advance_time(5000);
    core_call_free(enforced);
    core_call_free(received);
}

Test(barrier_wait, a_timeout_lists_the_pending_points)
{
    point("edge-1");
    point("edge-2");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    struct lease_progress_point points[] = {progress_point("edge-1", WAITING, 3000),
                                            progress_point("edge-2", HAS_RECEIVED, 0)};
    report_progress(outcome.revision, points, 2);
    expect_leq(barrier_waits_next_due_us(handlers.barrier_waits), call->state.wait.until_us);
    advance_time(999);
    expect_not(answered);
    advance_time(1);
    expect(answered);
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, "PENDING: revoked at revision ");
    expect_error(call, LAPSE_DEADLINE_EXCEEDED,
                 "not confirmed by edge-1 (until 2.0 s from now at the latest), edge-2 (denies new access;");
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, ": see `lapse barrier 0");
    core_call_free(call);
}

Test(barrier_wait, all_have_received_before_their_receipts_are_committed)
{
    point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool received_answered, enforced_answered;
    struct core_call *received = submit_revoke(outcome, RECEIVED, &received_answered);
    struct core_call *enforced = submit_revoke(outcome, ENFORCED, &enforced_answered);
    report_progress(outcome.revision, NULL, 0);
    advance_time(1);
    expect(received_answered);
    expect_not(enforced_answered);
    core_call_free(received);
    advance_time(1000);
    core_call_free(enforced);
}

Test(barrier_wait, unnamed_points_are_counted)
{
    for (int i = 0; i < 20; i++) {
        char id[LIMIT_POINT_ID + 1];
        (void)snprintf(id, sizeof id, "edge-%d", i);
        point(id);
    }
    struct store_outcome outcome = revoke_grant(active_grant());
    bool quiet_answered, answered;
    struct core_call *quiet = submit_revoke(outcome, ENFORCED, &quiet_answered);
    advance_time(1000);
    expect_error(quiet, LAPSE_DEADLINE_EXCEEDED, "not confirmed by 20 points: see");
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    struct lease_progress_point points[12];
    for (size_t i = 0; i < ARRAY_LEN(points); i++) {
        char id[LIMIT_POINT_ID + 1];
        (void)snprintf(id, sizeof id, "edge-with-quite-a-long-name-%zu", i);
        points[i] = progress_point(id, WAITING, 0);
    }
    report_progress(outcome.revision, points, ARRAY_LEN(points));
    advance_time(1000);
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, "edge-with-quite-a-long-name-0, edge-with-quite-a-long-name-1, ");
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, " and 15 more: see");
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, "`lapse barrier 0");
    expect_eq(call->error.message[strlen(call->error.message) - 1], '`', "the end fits, too");
    core_call_free(quiet);
    core_call_free(call);
}

Test(barrier_wait, received_is_reached_when_no_point_is_pending)
{
    point("edge-1");
    point("edge-2");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered, strict_answered;
    struct core_call *call = submit_revoke(outcome, RECEIVED, &answered);
    struct core_call *strict = submit_revoke(outcome, ENFORCED, &strict_answered);
    struct lease_progress_point points[] = {progress_point("edge-1", WAITING, 3000),
                                            progress_point("edge-2", HAS_RECEIVED, 0)};
    report_progress(outcome.revision, points, 2);
    expect_not(answered);
    points[0].level = HAS_RECEIVED;
    report_progress(outcome.revision, points, 2);
    expect(answered);
    expect_error(call, LAPSE_OK, "");
    expect_not(strict_answered);
    barrier_waits_end(handlers.barrier_waits);
    core_call_free(call);
    core_call_free(strict);
}

Test(barrier_wait, a_replayed_request_waits_for_the_original_barrier)
{
    struct random_id one = point("edge-1");
    uint64_t number = active_grant();
    struct store_outcome first = revoke_grant(number), again = revoke_grant(number);
    bool answered;
    expect(again.repeated);
    struct core_call *call = submit_revoke(again, ENFORCED, &answered);
    expect_not(answered);
    record_receipt(first.revision, one, RECEIPT_ENFORCED);
    flush_barriers();
    expect(answered);
    core_call_free(call);
}

Test(barrier_wait, a_forgotten_barrier_has_an_unknown_outcome)
{
    const struct store_outcome outcome = {.revision = 1, .repeated = true}; /* No revocation has this revision. */
    bool answered;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    expect(answered);
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, "no longer known");
    core_call_free(call);
}

Test(barrier_wait, a_wait_ends_when_a_replacement_store_lacks_its_barrier)
{
    point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    store_free(store);
    store = fixture_store(NULL); /* This store does not contain the barrier. */
    barrier_waits_on_store_replaced(handlers.barrier_waits);
    flush_barriers();
    expect(answered);
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, "no longer known");
    core_call_free(call);
}

/* --- BulkRevoke --------------------------------------------------------------------------------------------------- */

Test(barrier_wait, a_bulk_revocation_completes_after_its_scan_and_its_points)
{
    struct random_id one = point("edge-1");
    for (int i = 0; i < 3; i++)
        (void)active_grant();
    const struct command command = {
        .type = COMMAND_BULK_REVOKE,
        .key = fixture_key(99),
        .principal = slice_str("user:ops"),
        .bulk_revoke = {.reason = slice_str("left"), .filter = {.subject = slice_str("user:dev1")}}};
    struct store_outcome outcome = apply_command(&command);
    bool answered;
    struct core_call *call = new_call(CORE_BULK_REVOKE, ENFORCED, 1000, &answered);
    barrier_wait_on_bulk_revocation(call, &outcome, NULL);
    expect_not(answered);
    record_receipt(outcome.revision, one, RECEIPT_ENFORCED);
    flush_barriers();
    expect(answered);
    expect_error(call, LAPSE_OK, "");
    lapse_v1_BulkRevokeResponse message;
    expect(lapse_is_ok(proto_decode(lapse_v1_BulkRevokeResponse_fields, buf_slice(&call->response), &message, NULL)));
    expect_eq(message.barrier.grants, 3);
    expect_eq(message.barrier.id, outcome.revision);
    expect(message.barrier.done);
    core_call_free(call);
}

/* --- limits and cancellation -------------------------------------------------------------------------------------- */

Test(barrier_wait, a_client_that_disconnects_frees_its_wait)
{
    point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered, other;
    struct core_call *call = submit_revoke(outcome, ENFORCED, &answered);
    struct core_call *stays = submit_revoke(outcome, ENFORCED, &other);
    call->is_abandoned = true;
    barrier_wait_abandon(call);
    barrier_wait_abandon(call);
    CHECK(uv_run(&loop, UV_RUN_NOWAIT) != 0);
    flush_barriers();
    expect(answered);
    expect_eq(call->error.code, LAPSE_CANCELLED);
    expect_not(other);
    core_call_free(call);
    barrier_waits_end(handlers.barrier_waits);
    core_call_free(stays);
}

Test(barrier_wait, a_client_that_disconnected_before_the_commit_does_not_wait)
{
    point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool answered;
    struct core_call *call = new_call(CORE_WRITE, ENFORCED, 1000, &answered);
    call->is_abandoned = true;
    barrier_wait_abandon(call);
    barrier_wait_on_mutation(call, &outcome);
    expect(answered);
    core_call_free(call);
}

Test(barrier_wait, beyond_the_limit_a_revocation_takes_effect_and_is_pending_immediately)
{
    static bool answered[LIMIT_BARRIER_WAITS + 1];
    static struct core_call *calls[LIMIT_BARRIER_WAITS + 1];
    point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    for (uint32_t i = 0; i <= LIMIT_BARRIER_WAITS; i++)
        calls[i] = submit_revoke(outcome, ENFORCED, &answered[i]);
    expect_not(answered[LIMIT_BARRIER_WAITS - 1]);
    expect(answered[LIMIT_BARRIER_WAITS]);
    expect_error(calls[LIMIT_BARRIER_WAITS], LAPSE_DEADLINE_EXCEEDED, "too many calls are waiting on this node");
    advance_time(1000);
    for (uint32_t i = 0; i <= LIMIT_BARRIER_WAITS; i++) {
        expect(answered[i]);
        core_call_free(calls[i]);
    }
}

Test(barrier_wait, G8_requesters_cannot_use_the_waits_that_are_reserved_for_operators)
{
    static bool answered[LIMIT_BARRIER_WAITS + 1];
    static struct core_call *calls[LIMIT_BARRIER_WAITS + 1];
    const struct random_id instance = point("edge-1");
    const struct store_outcome own = revoke_grant(active_grant()), urgent = revoke_grant(active_grant());
    caller_roles = ROLE_REQUESTER;
    for (uint32_t i = 0; i < LIMIT_BARRIER_WAITS; i++) {
        calls[i] = submit_revoke(own, ENFORCED, &answered[i]);
        expect_eq(answered[i], i >= LIMIT_BARRIER_WAITS - LIMIT_BARRIER_WAITS_RESERVED);
    }
    caller_roles = ROLE_OPERATOR;
    calls[LIMIT_BARRIER_WAITS] = submit_revoke(urgent, ENFORCED, &answered[LIMIT_BARRIER_WAITS]);
    record_receipt(urgent.revision, instance, RECEIPT_ENFORCED);
    advance_time(1000);
    expect(answered[LIMIT_BARRIER_WAITS]);
    expect_eq(calls[LIMIT_BARRIER_WAITS]->error.code, LAPSE_OK);
    for (uint32_t i = 0; i <= LIMIT_BARRIER_WAITS; i++)
        core_call_free(calls[i]);
}

static void serve_turns(void)
{
    while (turns_are_waiting(&turns))
        turns_serve(&turns);
    flush_barriers();
}

Test(barrier_wait, G8_the_response_to_a_retry_is_built_in_a_turn_of_its_caller)
{
    static const struct {
        enum core_op op;
        uint32_t wait;
        void (*on_written)(struct core_call *call, const struct store_outcome *outcome);
        enum lapse_code code;
    } cases[] = {{CORE_WRITE, lapse_v1_WaitLevel_COMMITTED, barrier_wait_on_mutation, LAPSE_OK},
                 {CORE_WRITE, ENFORCED, barrier_wait_on_mutation, LAPSE_ABORTED},
                 {CORE_CHANGE, ENFORCED, barrier_wait_on_change, LAPSE_ABORTED}};
    const struct random_id instance = point_that_ends("edge-1", TERMINATION_NONE);
    const struct store_outcome outcome = revoke_grant(active_grant());
    record_receipt(outcome.revision, instance, RECEIPT_ENFORCED);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (int was_applied = 0; was_applied <= 1; was_applied++) {
            bool answered;
            struct core_call *call = new_call(cases[i].op, cases[i].wait, 1000, &answered);
            call->turn_owner = turns_owner(call->principal);
            call->write.proposal.was_applied = was_applied;
            turns_exhaust(&turns);
            cases[i].on_written(call, &outcome);
            expect_eq(answered, was_applied, "case %zu", i);
            serve_turns();
            expect(answered);
            expect_error(call, cases[i].code, "");
            core_call_free(call);
        }
    }
}

Test(barrier_wait, G8_a_waiting_call_completes_in_a_turn_of_its_caller_unless_the_node_stops)
{
    const struct random_id instance = point("edge-1");
    for (int is_stopping = 0; is_stopping <= 1; is_stopping++) {
        bool answered;
        struct core_call *call = revoke_and_wait(ENFORCED, 1000, &answered);
        call->turn_owner = turns_owner(call->principal);
        turns_exhaust(&turns);
        record_receipt(call->state.wait.barrier, instance, RECEIPT_ENFORCED);
        flush_barriers();
        advance_time(1000);
        expect_not(answered);
        if (is_stopping)
            barrier_waits_end(handlers.barrier_waits);
        serve_turns();
        expect(answered);
        expect_error(call, is_stopping ? LAPSE_UNAVAILABLE : LAPSE_OK, "");
        expect_eq(follows, 0);
        core_call_free(call);
    }
}

Test(barrier_wait, past_the_stores_limit_a_barrier_is_pending_immediately)
{
    point("edge-1");
    for (uint32_t i = 0; i < LIMIT_BARRIERS_OPEN; i++)
        (void)revoke_grant(active_grant());
    bool answered;
    struct core_call *call = submit_revoke(revoke_grant(active_grant()), ENFORCED, &answered);
    expect(answered);
    expect_error(call, LAPSE_DEADLINE_EXCEEDED, "cannot be tracked");
    core_call_free(call);
}

Test(barrier_wait, a_stopping_node_redirects_waiting_clients)
{
    point("edge-1");
    struct store_outcome outcome = revoke_grant(active_grant());
    bool before, after;
    struct core_call *early = submit_revoke(outcome, ENFORCED, &before);
    barrier_waits_end(handlers.barrier_waits);
    struct core_call *late = submit_revoke(outcome, ENFORCED, &after);
    expect(before && after);
    expect_error(early, LAPSE_UNAVAILABLE, "`lapse barrier ");
    expect_error(late, LAPSE_UNAVAILABLE, "`lapse barrier ");
    core_call_free(early);
    core_call_free(late);
}
