/* Tests a point's reports of sessions and uses, which the store decides on. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "net/grpc/grpc_client.h"
#include "node/api/limits.h"
#include "node/api/point_stream.h"
#include "node/limits.h"
#include "proto/api/codec.h"
#include "tests/unit/node/exposure_report.h"
#include "tests/unit/node/api/point_stream_fixture.h"
#include "tests/unit/unit.h"

#define KIND(name) lapse_v1_SubscribeResponse_##name##_tag
#define SAYS(name) lapse_v1_SubscribeRequest_##name##_tag

TestSuite(point_reports, .init = fixture_begin, .fini = fixture_end);

static void send_session(bool begins, unsigned id)
{
    lapse_v1_SubscribeRequest message = {.which_kind = begins ? SAYS(session_started) : SAYS(session_ended)};
    lapse_v1_SessionStarted *began = &message.kind.session_started;
    if (begins) {
        began->session.size = 16;
        memcpy(began->session.bytes, &id, sizeof id);
        grant_id_format(some_grant(), began->grant_id);
        (void)snprintf(began->description, sizeof began->description, "sshd pts/%u", id);
    } else {
        message.kind.session_ended.session.size = 16;
        memcpy(message.kind.session_ended.session.bytes, &id, sizeof id);
    }
    send_message(&message);
}

static void send_use(const char *request_id, const char *grant, uint32_t count)
{
    lapse_v1_SubscribeRequest message = {.which_kind = SAYS(use), .kind.use.count = count};
    (void)snprintf(message.kind.use.request_id, sizeof message.kind.use.request_id, "%s", request_id);
    (void)snprintf(message.kind.use.grant_id, sizeof message.kind.use.grant_id, "%s", grant);
    send_message(&message);
}

static void send_exposures(uint64_t version)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    struct wire_writer writer = wire_writer(&bytes);
    size_t mark = wire_begin(&writer, SAYS(exposures));
    encode_exposure_report(&bytes, version, some_grant(), "pts/3 is still running");
    wire_end(&writer, mark);
    (void)grpc_request_send(f.request, buf_slice(&bytes));
    buf_free(&bytes);
    fixture_run();
}

static const char *grant_text(void)
{
    static char text[GRANT_ID_TEXT_SIZE];
    grant_id_format(some_grant(), text);
    return text;
}

/* Sends a write that takes the direct path. */
static void send_numbered_use(unsigned number)
{
    char request_id[LIMIT_REQUEST_ID + 1];
    (void)snprintf(request_id, sizeof request_id, "u-%u", number);
    send_use(request_id, grant_text(), 1);
}

static uint32_t count_reports(const struct core_call *call)
{
    struct command batch, report;
    uint32_t n = 0;
    expect(call->op == CORE_REPORTS && lapse_is_ok(command_decode(buf_slice(&call->write.command), &batch)));
    while (reports_next(&batch.record_reports.reports, &report))
        n++;
    return n;
}

static void respond_to_batch(uint64_t rejected)
{
    f.asked[0]->state.rejected_reports = rejected;
    respond_to_call(f.asked[0], &f.write);
    fixture_run();
}

/* Sends a session report and rejects it in its batch, so that the node retries it as a separate write. */
static void send_session_alone(bool begins, unsigned id)
{
    send_session(begins, id);
    (void)report_batch_submit(&f.edge);
    expect_eq(f.n_asked, 1);
    respond_to_batch(1);
}

Test(point_reports, a_session_is_written_in_the_name_of_its_instance)
{
    static const uint8_t instance[16] = {1, 2, 3, 4};
    register_and_admit();
    send_session_alone(true, 5);
    send_session_alone(false, 5);
    expect_eq(f.n_written, 3);
    expect_eq(f.written[1].type, COMMAND_REPORT_SESSION_START);
    expect_str_eq(f.strings[1], "sshd pts/5");
    expect_arr_eq(f.written[1].report_session_start.instance.bytes, instance, 16);
    expect_eq(grant_id_compare(f.written[1].report_session_start.grant, some_grant()), 0);
    expect_eq(f.written[2].type, COMMAND_REPORT_SESSION_END);
    expect_arr_eq(f.written[2].report_session_end.session.bytes, f.written[1].report_session_start.session.bytes, 16);
}

Test(point_reports, the_end_of_a_session_never_overtakes_its_beginning)
{
    register_and_admit();
    send_session(true, 1);
    (void)report_batch_submit(&f.edge);
    send_session(true, 2);
    (void)report_batch_submit(&f.edge);
    send_session(false, 1);
    expect_eq(f.n_asked, 2, "two beginnings at once, but the end waits");
    respond_to_call(f.asked[1], &f.write);
    fixture_run();
    expect_eq(f.n_asked, 1, "for its own beginning");
    respond_to_call(f.asked[0], &f.write);
    fixture_run();
    expect_eq(f.n_asked, 1);
    respond_to_batch(1);
    expect_eq(f.written[f.n_written - 1].type, COMMAND_REPORT_SESSION_END);
}

Test(point_reports, an_unrecorded_session_is_counted_and_the_stream_continues)
{
    int64_t refused = read_metric("lapse_point_reports_refused_total");
    register_and_admit();
    (void)lapse_fail(&f.write, LAPSE_FAILED_PRECONDITION, "the grant has ended");
    send_session_alone(true, 1);
    expect_eq(read_metric("lapse_point_reports_refused_total"), refused + 1);
    expect_not(f.ended);
    /* A report that the store would reject does not close the stream. */
    lapse_v1_SubscribeRequest odd = {.which_kind = SAYS(session_started),
                                     .kind.session_started = {.session.size = 16, .grant_id = "no id"}};
    odd.kind.session_started.session.bytes[0] = 1;
    send_message(&odd);
    expect_eq(read_metric("lapse_point_reports_refused_total"), refused + 2);
    expect_not(f.ended);
}

Test(point_reports, an_end_that_an_earlier_instance_has_reported_counts_as_recorded)
{
    int64_t refused = read_metric("lapse_point_reports_refused_total");
    register_and_admit();
    (void)lapse_fail(&f.write, LAPSE_ALREADY_EXISTS, "this request_id was already used for a different command");
    send_session_alone(false, 1);
    expect_eq(read_metric("lapse_point_reports_refused_total"), refused);
    send_session_alone(true, 2);
    expect_eq(read_metric("lapse_point_reports_refused_total"), refused + 1, "a conflicting start is not recorded");
}

Test(point_reports, a_session_without_16_bytes_ends_the_stream)
{
    register_and_admit();
    send_message(
        &(lapse_v1_SubscribeRequest){.which_kind = SAYS(session_ended), .kind.session_ended.session.size = 15});
    expect(f.ended);
    expect_eq(f.code, LAPSE_INVALID_ARGUMENT);
}

Test(point_reports, G8_bounded_reports_are_queued_and_few_reach_the_core_at_once)
{
    register_and_admit();
    f.holds_writes = true;
    for (unsigned i = 1; i <= LIMIT_POINT_WRITES + LIMIT_POINT_WRITES_WAITING; i++)
        send_numbered_use(i);
    expect_eq(f.n_asked, LIMIT_POINT_WRITES);
    expect_not(f.ended);
    respond_to_call(f.asked[0], &f.write);
    fixture_run();
    expect_eq(f.n_asked, LIMIT_POINT_WRITES, "the next one's turn");
    send_numbered_use(10001);
    expect_not(f.ended);
    send_numbered_use(10002);
    expect(f.ended);
    expect_eq(f.code, LAPSE_RESOURCE_EXHAUSTED);
}

Test(point_reports, G8_bounded_reports_of_all_streams_share_the_core_fairly)
{
    lapse_v1_SubscribeRequest other = registration();
    other.kind.registration.instance.bytes[0] = 9;
    register_and_admit();
    f.holds_writes = true;
    /* Simulate other streams that occupy all but two of the node's slots for pending reports. */
    f.edge.windows[POINT_PATH_DIRECT].n_submitted = LIMIT_EDGE_POINT_WRITES - 2;
    for (unsigned i = 1; i <= 5; i++)
        send_numbered_use(i);
    expect_eq(f.n_asked, 2);
    subscribe(&other); /* A second stream on the same node. */
    expect_eq(f.n_asked, 2, "all slots are taken");
    respond_to_call(f.asked[0], &f.write);
    respond_to_call(f.asked[0], &f.write);
    fixture_run();
    expect_eq(f.n_asked, 2);
    expect_eq(f.written[f.n_written - 2].type, COMMAND_USE, "the earliest report goes first");
    expect_eq(f.written[f.n_written - 1].type, COMMAND_REGISTER_POINT, "and not all that he has before the next one");
    f.edge.windows[POINT_PATH_DIRECT].n_submitted = 2;
}

Test(point_reports, a_returning_point_does_not_wait_for_reports_of_others)
{
    /* Simulate other streams that occupy all of the node's slots for pending reports. */
    f.edge.windows[POINT_PATH_DIRECT].n_submitted = LIMIT_EDGE_POINT_WRITES;
    f.registered = true;
    register_and_admit();
    expect_eq(f.edge.windows[POINT_PATH_DIRECT].n_submitted, LIMIT_EDGE_POINT_WRITES);
    send_numbered_use(1);
    expect_eq(f.n_written, 1, "its own reports wait as all do");
    f.edge.windows[POINT_PATH_DIRECT].n_submitted = 0;
}

Test(point_reports, a_pong_reports_the_reconnect_window_of_the_node)
{
    register_and_admit();
    stream_counts_add(&f.streams, STREAM_POINT, 6699);
    f.point->on_pong(f.owner, 1, (struct lease_renewal){3000, 1});
    fixture_run();
    stream_counts_add(&f.streams, STREAM_POINT, -6699);
    expect_eq(last_seen(KIND(pong))->reconnect_window_ms, 16750);
}

/* The fixture's principal is limited to 1000 requests per second. */
Test(point_reports, G8_bounded_reports_are_requests_of_their_principal)
{
    register_and_admit();
    struct lapse_error error;
    for (unsigned i = 0; i < 999; i++)
        expect(lapse_is_ok(admission_request(f.edge.admission, first_subscription()->entry, f.now_ms, &error)));
    send_use("first", grant_text(), 1);
    send_session_alone(true, 2);
    send_use("one-more", grant_text(), 1);
    expect_str_eq(last_seen(KIND(write_result))->text, "one-more");
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_OK, "a use is charged to its subject instead");
    unsigned written = f.n_written;
    send_session(true, 1);
    (void)report_batch_submit(&f.edge);
    expect_eq(f.n_batches, 1);
    expect_eq(f.n_written, written, "nothing of it reaches the log");
    expect_not(f.ended);
    for (unsigned i = 0; i < LIMIT_POINT_URGENT_REPORTS; i++)
        send_exposures(2 + i);
    expect_eq(f.n_written, written + LIMIT_POINT_URGENT_REPORTS, "exposure reports have their own budget");
    send_exposures(100);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(f.n_written, written + LIMIT_POINT_URGENT_REPORTS);
}

Test(point_reports, the_response_to_a_use_has_its_request_id)
{
    register_and_admit();
    send_use("u-1", grant_text(), 0);
    expect_eq(f.written[1].type, COMMAND_USE);
    expect_eq(f.written[1].use.count, 1, "0 means one");
    expect_str_eq(last_seen(KIND(write_result))->text, "u-1");
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_OK);
    (void)lapse_fail(&f.write, LAPSE_FAILED_PRECONDITION, "it is used up");
    send_use("u-2", grant_text(), 5);
    expect_eq(f.written[2].use.count, 5);
    expect_str_eq(last_seen(KIND(write_result))->text, "u-2");
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_FAILED_PRECONDITION);
    send_use("u-3", "no id", 1);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_INVALID_ARGUMENT, "malformed, and answered all the same");
    expect_not(f.ended);
}

Test(point_reports, a_use_that_cannot_get_a_response_ends_the_stream)
{
    register_and_admit();
    send_use("", grant_text(), 1);
    expect(f.ended);
    expect_eq(f.code, LAPSE_INVALID_ARGUMENT);
}

Test(point_reports, no_principal_can_name_the_key_of_a_registration)
{
    register_and_admit();
    send_use("register 01020304000000000000000000000000", grant_text(), 1);
    expect_arr_neq(&f.written[0].key, &f.written[1].key, sizeof f.written[0].key);
    send_use("\x01register 01020304000000000000000000000000", grant_text(), 1);
    expect(f.ended, "a control character is refused");
}

Test(point_reports, G8_bounded_unread_results_pause_the_queue)
{
    char request_id[LIMIT_REQUEST_ID + 1];
    register_and_admit();
    grpc_request_pause(f.request, true);
    first_subscription()->writable = false; /* Simulate a stream with 64 KiB of unsent output. */
    for (int i = 0; i < 100; i++) {
        (void)snprintf(request_id, sizeof request_id, "u-%d", i);
        send_use(request_id, grant_text(), 1);
    }
    expect_eq(f.n_written, 1 + LIMIT_POINT_WRITES, "no more than may be answered");
    grpc_request_pause(f.request, false);
    first_subscription()->writable = true;
    /* The node makes this call when the connection becomes writable. */
    point_writes_resume(CONTAINER_OF(first_subscription(), struct point_stream, subscription));
    fixture_run();
    expect_eq(f.n_written, 1 + 100, "until they are read");
}

Test(point_reports, a_stream_that_closes_with_reports_in_flight_leaks_nothing)
{
    register_and_admit();
    f.holds_writes = true;
    for (unsigned i = 1; i <= 100; i++)
        send_numbered_use(i);
    grpc_request_cancel(f.request);
    fixture_run();
    expect(f.ended);
    expect_eq(f.n_closed, 1);
    expect_eq(f.n_asked, LIMIT_POINT_WRITES, "the results arrive, and are dropped");
}

Test(point_reports, G8_user_triggered_refusals_do_not_use_the_report_budget_of_a_point)
{
    lapse_v1_SubscribeRequest message = {.which_kind = SAYS(refusal),
                                         .kind.refusal = {.reason = "NO_GRANT", .count = 1}};
    register_and_admit();
    for (unsigned i = 0; i < 2000; i++) {
        (void)snprintf(message.kind.refusal.subject, sizeof message.kind.refusal.subject, "user:dev%u", i);
        send_message(&message);
    }
    expect_eq(f.n_refusals, 2 * LIMIT_REFUSALS_PER_REPORT, "a second's worth, and the rest is forgotten");
    send_session_alone(true, 5);
    expect_eq(f.n_written, 2, "earlier reports exceeded the principal's requests per second");
    expect_eq(f.written[1].type, COMMAND_REPORT_SESSION_START);
}

Test(point_reports, a_report_of_denials_is_covered_only_if_all_of_them_have_arrived)
{
    lapse_v1_SubscribeRequest refusal = {.which_kind = SAYS(refusal), .kind.refusal = {.reason = "STALE", .count = 1}};
    lapse_v1_SubscribeRequest progress = {.which_kind = SAYS(denial_progress), .kind.denial_progress.refusals_sent = 2};
    register_and_admit();
    send_message(&refusal);
    send_message(&progress);
    expect_eq(f.refusals_covered, 0);
    progress.kind.denial_progress = (lapse_v1_DenialProgress){.refusals_before = 2, .refusals_sent = 3};
    send_message(&refusal);
    send_message(&progress);
    expect_eq(f.refusals_covered, 3);
}

Test(point_reports, a_session_report_gets_its_result_only_after_the_commit)
{
    lapse_v1_SubscribeRequest message = {.which_kind = SAYS(session_ended),
                                         .kind.session_ended = {.session = {16, {1}}, .sequence = 7}};
    register_and_admit();
    send_session_alone(true, 1);
    expect_eq(count_seen(KIND(write_result)), 0, "a report without a sequence number has no result");
    f.holds_writes = true;
    send_message(&message);
    expect_eq(count_seen(KIND(write_result)), 0);
    respond_to_call(f.asked[0], &(struct lapse_error){LAPSE_UNAVAILABLE, "no leader"});
    fixture_run();
    expect_str_eq(last_seen(KIND(write_result))->text, "session report 7");
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_UNAVAILABLE);
    send_message(&message);
    respond_to_batch(0);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_OK);
}

Test(point_reports, an_exposure_report_overtakes_other_reports_and_gets_its_result_after_the_commit)
{
    register_and_admit();
    f.holds_writes = true;
    for (unsigned i = 1; i <= 2 * LIMIT_POINT_WRITES; i++)
        send_numbered_use(i);
    send_exposures(2);
    expect_eq(f.written[f.n_written - 1].type, COMMAND_REPORT_EXPOSURES);
    expect_arr_eq(f.written[f.n_written - 1].report_exposures.instance.bytes,
                  f.written[0].register_point.instance.bytes, 16);
    expect_eq(count_seen(KIND(write_result)), 0);
    respond_to_call(f.asked[f.n_asked - 1], &f.write);
    fixture_run();
    expect_str_eq(last_seen(KIND(write_result))->text, EXPOSURE_REPORT_ID);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_OK);
}

Test(point_reports, G8_bounded_a_flood_of_exposure_reports_is_queued)
{
    register_and_admit();
    /* Other streams occupy all of the node's slots for pending reports. */
    f.edge.windows[POINT_PATH_DIRECT].n_submitted = LIMIT_EDGE_POINT_WRITES;
    for (unsigned i = 0; i <= LIMIT_POINT_URGENT_REPORTS; i++)
        send_exposures(2 + i);
    expect_eq(f.n_written, 1 + LIMIT_POINT_URGENT_REPORTS);
    f.edge.windows[POINT_PATH_DIRECT].n_submitted = 0;
}

Test(point_reports, a_stream_has_one_exposure_report_at_a_time)
{
    register_and_admit();
    send_exposures(0);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_INVALID_ARGUMENT, "0 is not a version");
    f.holds_writes = true;
    send_exposures(2);
    expect_not(f.ended);
    send_exposures(3);
    expect(f.ended);
    expect_eq(f.code, LAPSE_INVALID_ARGUMENT);
}

/* --- Batches ------------------------------------------------------------------------------------------------------ */

/* Registers the point, and stops the automatic responses to writes. */
static void register_and_hold_writes(void)
{
    register_and_admit();
    f.holds_writes = true;
}

/* Sends the starts of the sessions `first` to `first + n - 1`, which arrive in one iteration of the edge's loop. Each
 * report's sequence number is its session's. */
static void send_starts(unsigned first, unsigned n)
{
    for (unsigned id = first; id < first + n; id++) {
        lapse_v1_SubscribeRequest message = {.which_kind = SAYS(session_started),
                                             .kind.session_started = {.session.size = 16, .sequence = id}};
        struct buf bytes;
        memcpy(message.kind.session_started.session.bytes, &id, sizeof id);
        grant_id_format(some_grant(), message.kind.session_started.grant_id);
        buf_init(&bytes, LIMIT_MESSAGE_IN);
        expect(lapse_is_ok(proto_encode(lapse_v1_SubscribeRequest_fields, &message, &bytes)));
        point_handle(CONTAINER_OF(first_subscription(), struct point_stream, subscription), buf_slice(&bytes));
        buf_free(&bytes);
    }
}

Test(point_reports, reports_are_gathered_until_a_timeout_and_get_their_results_after_the_commit)
{
    register_and_hold_writes();
    send_starts(1, 3);
    expect_eq(f.n_asked, 0);
    expect_leq(uv_timer_get_due_in(&f.edge.reports.timer), LIMIT_REPORT_GATHER_MS);
    while (f.n_asked == 0)
        (void)uv_run(f.edge.loop, UV_RUN_ONCE);
    fixture_run();
    expect_eq(count_reports(f.asked[0]), 3);
    expect_eq(count_seen(KIND(write_result)), 0);
    respond_to_batch(0);
    expect_eq(count_seen(KIND(write_result)), 3);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_OK);
}

Test(point_reports, gathered_reports_reach_the_core_with_an_acknowledgement_or_the_end_of_a_session)
{
    register_and_hold_writes();
    send_starts(1, 2);
    CHECK(uv_timer_stop(&f.edge.reports.timer) == 0);
    send_message(&(lapse_v1_SubscribeRequest){.which_kind = SAYS(ack), .kind.ack = {newest(), newest()}});
    expect(f.n_asked == 1 && count_reports(f.asked[0]) == 2);
    send_starts(3, 1);
    CHECK(uv_timer_stop(&f.edge.reports.timer) == 0);
    send_session(false, 9);
    expect(f.n_asked == 2 && count_reports(f.asked[1]) == 2);
}

Test(point_reports, gathered_reports_reach_the_core_after_a_revocation_at_other_points)
{
    register_and_hold_writes();
    send_starts(1, 2);
    (void)append_event(STORE_EVENT_REVOKED, GRANT_REVOKED, "web/shop");
    expect(f.n_asked == 1 && count_reports(f.asked[0]) == 2);
}

Test(point_reports, a_report_that_is_rejected_in_a_batch_is_retried_alone_before_the_end_of_its_session)
{
    register_and_hold_writes();
    send_starts(1, 3);
    expect(report_batch_submit(&f.edge));
    send_session(false, 2);
    expect_eq(f.n_asked, 1, "the end waits for the start");
    respond_to_batch(1u << 1);
    expect_eq(count_seen(KIND(write_result)), 2);
    expect(f.n_asked == 1 && f.asked[0]->op == CORE_WRITE, "the end still waits");
    respond_to_call(f.asked[0], &(struct lapse_error){LAPSE_PERMISSION_DENIED, "outside the scope"});
    fixture_run();
    expect_str_eq(last_seen(KIND(write_result))->text, "session report 2");
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_PERMISSION_DENIED);
    expect(f.n_asked == 1 && count_reports(f.asked[0]) == 1);
}

Test(point_reports, the_reports_of_a_failed_batch_are_retried_alone_unless_there_is_no_leader)
{
    register_and_hold_writes();
    send_starts(1, 2);
    expect(report_batch_submit(&f.edge));
    respond_to_call(f.asked[0], &(struct lapse_error){LAPSE_UNKNOWN, "the write timed out"});
    fixture_run();
    expect(f.n_asked == 0 && count_seen(KIND(write_result)) == 2);
    expect_eq(last_seen(KIND(write_result))->number, LAPSE_UNKNOWN);
    send_starts(1, 2);
    expect(report_batch_submit(&f.edge));
    respond_to_call(f.asked[0], &(struct lapse_error){LAPSE_RESOURCE_EXHAUSTED, "a voter is low on memory"});
    fixture_run();
    expect(f.n_asked == 2 && f.asked[0]->op == CORE_WRITE && f.asked[1]->op == CORE_WRITE);
}

Test(point_reports, G8_a_full_window_of_reports_delays_no_claim_of_a_use_and_no_registration)
{
    lapse_v1_SubscribeRequest other = registration();
    other.kind.registration.instance.bytes[0] = 9;
    register_and_hold_writes();
    send_starts(1, LIMIT_POINT_REPORTS + 10);
    expect_eq(f.n_batches, LIMIT_POINT_REPORTS / REPORTS_PER_COMMAND);
    expect_eq(f.edge.windows[POINT_PATH_BATCHED].n_submitted, LIMIT_POINT_REPORTS);
    send_use("u-1", grant_text(), 1);
    expect_eq(f.written[f.n_written - 1].type, COMMAND_USE);
    subscribe(&other);
    expect_eq(f.written[f.n_written - 1].type, COMMAND_REGISTER_POINT);
}

Test(point_reports, G8_bounded_batched_reports_of_all_streams_share_a_window)
{
    register_and_hold_writes();
    f.edge.windows[POINT_PATH_BATCHED].n_submitted = LIMIT_EDGE_POINT_REPORTS - 2;
    send_starts(1, 3);
    expect(report_batch_submit(&f.edge));
    expect_eq(count_reports(f.asked[0]), 2);
    respond_to_batch(0);
    (void)report_batch_submit(&f.edge);
    expect_eq(count_reports(f.asked[0]), 1);
    f.edge.windows[POINT_PATH_BATCHED].n_submitted = 1;
}

Test(point_reports, the_reports_of_a_closing_point_do_not_wait)
{
    register_and_hold_writes();
    send_starts(1, 1);
    send_message(&(lapse_v1_SubscribeRequest){.which_kind = SAYS(ack), .kind.ack.closing = true});
    expect(f.n_batches == 1 && f.n_flushes == 1);
    send_session(false, 1);
    send_session(false, 2);
    expect(f.n_asked == 2 && f.asked[1]->op == CORE_WRITE, "the first end waits for its start");
    respond_to_batch(0);
    expect(f.n_batches == 2 && f.n_flushes == 2);
}
