/* Tests gRPC with a client and a server connected in memory: well-formed calls, deadlines, and termination by either
 * side. test_grpc_hostile.c covers hostile peers. */
#include <nghttp2/nghttp2.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "net/grpc/grpc_call.h"
#include "net/grpc/grpc_client.h"
#include "net/grpc/grpc_request.h"
#include "net/grpc/grpc_server.h"
#include "net/grpc/grpc_trace.h"
#include "net/grpc/grpc_wire.h"
#include "net/grpc/limits.h"
#include "tests/e2e/grpc_echo/echo_service.h"
#include "tests/support/stream_pair.h"
#include "tests/unit/unit.h"

/* --- client and server -------------------------------------------------------------------------------------------- */

static uv_loop_t loop;
static struct grpc_channel *channel;
static struct grpc_connection *connection; /* NULL when closed */
static bool channel_closed, goaway_seen;
static struct lapse_error channel_why, connection_why;
static lapse_result admission;
static const struct stream_peer client_peer = {.principal = "spiffe://example.org/user/dev1"};
static const struct stream_peer server_peer = {.principal = "spiffe://example.org/lapse/node/1"};

static bool on_server_open(struct grpc_connection *opened, const struct stream_peer *peer)
{
    expect_eq(opened, connection);
    expect_str_eq(peer->principal, client_peer.principal);
    return true;
}

static lapse_result admit_call(struct grpc_connection *from, const struct grpc_method *method,
                               struct lapse_error *error)
{
    (void)from, (void)method;
    return lapse_is_ok(admission) ? admission : lapse_fail(error, admission.code, "not you");
}

static void on_server_close(struct grpc_connection *closed, const struct lapse_error *why)
{
    expect_eq(closed, connection);
    expect_eq(grpc_connection_calls(closed), 0);
    connection_why = *why;
    connection = NULL;
}

static void on_goaway(struct grpc_channel *from)
{
    (void)from;
    goaway_seen = true;
}

static void on_channel_close(struct grpc_channel *closed, const struct lapse_error *why)
{
    expect_eq(closed, channel);
    channel_why = *why;
    channel_closed = true;
}

static void setup(size_t chunk, const struct grpc_server_limits *limits)
{
    static const struct grpc_server_handler server = {on_server_open, admit_call, on_server_close};
    static const struct grpc_channel_handler client = {.on_goaway = on_goaway, .on_close = on_channel_close};
    static const struct grpc_channel_options options = {.authority = "lapse.test"};
    struct stream *a = NULL, *b = NULL;
    channel_closed = false;
    CHECK(uv_loop_init(&loop) == 0);
    stream_pair(&loop, &client_peer, &server_peer, chunk, &a, &b);
    connection = grpc_serve(&loop, b, echo_methods, ECHO_METHODS, limits, &server, NULL);
    channel = grpc_channel_new(&loop, a, &options, &client, NULL);
    while (!grpc_channel_is_ready(channel))
        (void)uv_run(&loop, UV_RUN_ONCE);
}

static void teardown(void)
{
    if (!channel_closed)
        grpc_channel_close(channel);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    expect(channel_closed);
    expect_null(connection);
    expect_eq(atomic_load(&echo_calls_open), 0, "every call the application knew of was closed");
    expect_eq(uv_loop_close(&loop), 0);
}

/* --- one call, recorded ------------------------------------------------------------------------------------------- */

struct record {
    struct grpc_request *request;
    unsigned n_messages;
    size_t bytes;
    char last[512];
    unsigned n_ends;
    enum lapse_code code;
    char text[LAPSE_ERROR_MESSAGE_SIZE];
    char id[LIMIT_REQUEST_ID + 1];
    bool sent;
    unsigned pause_at;  /* Pauses after this many messages; 0 means never. */
    unsigned cancel_at; /* Cancels after this many messages; 0 means never. */
    unsigned writable;
};

static void on_message(struct grpc_request *request, struct slice message)
{
    struct record *record = grpc_request_owner(request);
    record->n_messages++;
    record->bytes += message.len;
    if (!slice_to_cstr(message, record->last, sizeof record->last))
        (void)snprintf(record->last, sizeof record->last, "(%zu bytes)", message.len);
    if (record->n_messages == record->pause_at)
        grpc_request_pause(request, true);
    if (record->n_messages == record->cancel_at)
        grpc_request_cancel(request);
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *text, bool sent)
{
    struct record *record = grpc_request_owner(request);
    record->request = NULL;
    record->n_ends++;
    record->code = code;
    record->sent = sent;
    (void)snprintf(record->text, sizeof record->text, "%s", text);
    if (grpc_request_id(request) != NULL)
        (void)snprintf(record->id, sizeof record->id, "%s", grpc_request_id(request));
}

static void on_writable(struct grpc_request *request)
{
    struct record *record = grpc_request_owner(request);
    record->writable++;
}

static const struct grpc_request_handler recorder = {on_message, on_end, on_writable};

static void start_call(struct record *record, const char *path, struct slice message, bool more, int64_t timeout_ms)
{
    lapse_result result =
        grpc_channel_call(channel, path, NULL, message, more, timeout_ms, &recorder, record, &record->request);
    expect(lapse_is_ok(result));
    expect_eq(record->n_ends, 0, "nothing is called back on the caller's stack");
}

static void run_until_ended(const struct record *record)
{
    while (record->n_ends == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

static struct record call_unary(const char *message)
{
    struct record record = {0};
    start_call(&record, ECHO_UNARY, slice_str(message), false, -1);
    run_until_ended(&record);
    return record;
}

static const size_t chunks[] = {0, 1, 2, 9, 1000, 16384};

static void call_each_kind(size_t chunk)
{
    setup(chunk, NULL);
    struct record one = call_unary("hello");
    expect_eq(one.code, LAPSE_OK);
    expect_str_eq(one.last, "hello");
    expect_eq(one.n_messages, 1);

    struct record many = {0};
    start_call(&many, ECHO_COUNT, slice_str("300"), false, -1);
    run_until_ended(&many);
    expect_eq(many.code, LAPSE_OK);
    expect_eq(many.n_messages, 300);
    expect_str_eq(many.last, "299");

    struct record chat = {0};
    start_call(&chat, ECHO_CHAT, slice_str("one"), true, -1);
    (void)grpc_request_send(chat.request, slice_str("two"));
    while (chat.n_messages < 2)
        (void)uv_run(&loop, UV_RUN_ONCE);
    (void)grpc_request_send(chat.request, slice_str("three"));
    grpc_request_half_close(chat.request);
    run_until_ended(&chat);
    expect_eq(chat.code, LAPSE_OK);
    expect_eq(chat.n_messages, 3);
    expect_str_eq(chat.last, "three");
    teardown();
}

Test(grpc, calls_of_each_kind_work_however_the_bytes_are_split)
{
    for (size_t i = 0; i < ARRAY_LEN(chunks); i++)
        call_each_kind(chunks[i]);
}

Test(grpc, an_empty_message_is_a_message)
{
    setup(0, NULL);
    struct record record = call_unary("");
    expect_eq(record.code, LAPSE_OK);
    expect_eq(record.n_messages, 1);
    teardown();
}

Test(grpc, a_message_of_the_largest_size_passes)
{
    setup(0, NULL);
    struct record record = {0};
    char *large = mem_alloc(LIMIT_MESSAGE_IN);
    memset(large, 'x', LIMIT_MESSAGE_IN);
    start_call(&record, ECHO_UNARY, slice_of(large, LIMIT_MESSAGE_IN), false, -1);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_OK);
    expect_eq(record.bytes, LIMIT_MESSAGE_IN);
    /* Even after a large message, only the first pages of the frame buffer are resident in memory. */
    unsigned char resident[5] = {0};
    expect_gt(connection->h2.mapping_used, 16384);
    expect_eq(mincore(connection->h2.mapping, connection->h2.mapping_used, resident), 0);
    expect_eq((resident[1] | resident[2] | resident[3] | resident[4]) & 1, 0);
    free(large);
    teardown();
}

Test(grpc, a_message_over_the_limit_is_refused_before_it_is_received)
{
    setup(0, NULL);
    struct record record = {0};
    char *large = mem_calloc(1, LIMIT_MESSAGE_IN + 1);
    start_call(&record, ECHO_UNARY, slice_of(large, LIMIT_MESSAGE_IN + 1), false, -1);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(call_unary("and the connection lives on").code, LAPSE_OK);
    free(large);
    teardown();
}

Test(grpc, a_status_carries_its_message_in_any_script)
{
    setup(0, NULL);
    struct record record = call_unary("!5 kein Grant „π“ 100% 日本");
    expect_eq(record.code, LAPSE_NOT_FOUND);
    expect_str_eq(record.text, "kein Grant „π“ 100% 日本");
    expect_eq(record.n_messages, 0);
    expect(record.sent);
    teardown();
}

/* --- call IDs ----------------------------------------------------------------------------------------------------- */

static struct record call_with_trace(const char *trace, const char *message)
{
    struct record record = {0};
    lapse_result result = grpc_channel_call(channel, ECHO_UNARY, trace, slice_str(message), false, -1, &recorder,
                                            &record, &record.request);
    expect(lapse_is_ok(result));
    run_until_ended(&record);
    return record;
}

Test(grpc, a_response_identifies_its_call)
{
    static const char trace[] = "4bf92f3577b34da6a3ce929d0e0e4736";
    setup(0, NULL);
    expect_str_eq(call_with_trace(trace, "hello").id, trace);
    expect_str_eq(call_with_trace(trace, "!5 no").id, trace, "a refusal, too");
    struct record first = call_unary("hello"), second = call_unary("hello");
    expect_eq(strlen(first.id), GRPC_TRACE_ID_SIZE - 1, "the server makes one: %s", first.id);
    expect_str_neq(first.id, second.id);
    teardown();
}

Test(grpc, a_call_name_set_by_the_application_survives_any_content)
{
    setup(0, NULL);
    expect_str_eq(call_unary("=ticket-4711").id, "ticket-4711");
    expect_str_eq(call_unary("=two\nlines: 50 % \xC3\xA9").id, "two\nlines: 50 % \xC3\xA9");
    teardown();
}

Test(grpc_wire, only_a_wellformed_traceparent_has_a_trace)
{
    static const char *const bad[] = {
        "",
        "00",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-0",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
        "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
        "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
        "00-4bf92f3577b34da6a3ce929d0e0e473\n-00f067aa0ba902b7-01",
        "00_4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
    };
    char id[GRPC_TRACE_ID_SIZE] = "as it was", text[GRPC_TRACEPARENT_SIZE], made[GRPC_TRACE_ID_SIZE];
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_not(grpc_trace_parse(slice_str(bad[i]), id), "%s", bad[i]);
    expect_str_eq(id, "as it was");
    expect(grpc_trace_parse(slice_str("01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more"), id));
    expect_str_eq(id, "4bf92f3577b34da6a3ce929d0e0e4736");
    grpc_trace_make(made);
    grpc_trace_format(made, text);
    expect(grpc_trace_parse(slice_str(text), id));
    expect_str_eq(id, made);
}

Test(grpc, an_unknown_method_is_unimplemented)
{
    setup(0, NULL);
    struct record record = {0};
    start_call(&record, "/test.Echo/Nothing", slice_str("x"), false, -1);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_UNIMPLEMENTED);
    teardown();
}

Test(grpc, a_call_that_is_not_admitted_never_reaches_its_method)
{
    setup(0, NULL);
    admission = lapse_failed(LAPSE_PERMISSION_DENIED);
    struct record record = call_unary("hello");
    expect_eq(record.code, LAPSE_PERMISSION_DENIED);
    expect_str_eq(record.text, "not you");
    teardown();
}

/* --- flow control ------------------------------------------------------------------------------------------------- */

Test(grpc, ten_thousand_messages_pass_with_a_bounded_queue)
{
    setup(4096, NULL);
    struct record record = {0};
    start_call(&record, ECHO_COUNT, slice_str("10000"), false, -1);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_OK);
    expect_eq(record.n_messages, 10000);
    expect_str_eq(record.last, "9999");
    teardown();
}

Test(grpc, a_paused_reader_stops_the_sender_and_loses_nothing)
{
    setup(0, &(struct grpc_server_limits){.call_queue_max = 4096});
    struct record record = {.pause_at = 10}, other = {0};
    /* Far more than a stream's window. */
    start_call(&record, ECHO_COUNT, slice_str("1000000"), false, -1);
    while (record.n_messages < 10)
        (void)uv_run(&loop, UV_RUN_ONCE);
    /* Another call on the connection is not blocked. During its many round trips, the server fills the flow-control
     * window of the first call. */
    start_call(&other, ECHO_COUNT, slice_str("200000"), false, -1);
    run_until_ended(&other);
    expect_eq(other.n_messages, 200000);
    expect_eq(record.n_messages, 10, "paused");
    expect_eq(record.n_ends, 0);
    expect_leq(atomic_load(&echo_ahead_max), 4096, "the producer was stopped");
    grpc_request_pause(record.request, false);
    expect_eq(record.n_messages, 10, "delivered from the loop, not on this stack");
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_OK);
    expect_eq(record.n_messages, 1000000);
    expect_str_eq(record.last, "999999");
    teardown();
}

Test(grpc, a_paused_call_ends_after_its_messages)
{
    setup(0, NULL);
    struct record record = {.pause_at = 1};
    start_call(&record, ECHO_COUNT, slice_str("3"), false, -1);
    (void)call_unary("until both sides are at rest");
    (void)call_unary("once more");
    expect_eq(record.n_messages, 1);
    expect_eq(record.n_ends, 0);
    grpc_request_pause(record.request, false);
    run_until_ended(&record);
    expect_eq(record.n_messages, 3);
    expect_eq(record.code, LAPSE_OK);
    teardown();
}

Test(grpc, a_streaming_client_receives_backpressure)
{
    setup(0, NULL);
    struct record record = {0};
    char message[1000] = "";
    unsigned sent = 1;
    start_call(&record, ECHO_CHAT, slice_of(message, sizeof message), true, -1);
    while (grpc_request_send(record.request, slice_of(message, sizeof message)))
        sent++;
    sent++;
    expect_lt(sent, 100);
    while (record.writable == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    grpc_request_half_close(record.request);
    run_until_ended(&record);
    expect_eq(record.n_messages, sent);
    teardown();
}

/* --- call termination --------------------------------------------------------------------------------------------- */

Test(grpc, a_deadline_ends_the_call_on_both_sides)
{
    setup(0, NULL);
    struct record record = {0};
    start_call(&record, ECHO_UNARY, slice_str("?"), false, 30);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_DEADLINE_EXCEEDED);
    while (atomic_load(&echo_calls_open) > 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_eq(call_unary("the connection lives on").code, LAPSE_OK);
    teardown();
}

Test(grpc, a_cancelled_call_ends_once_and_from_the_loop)
{
    setup(0, NULL);
    struct record record = {0};
    start_call(&record, ECHO_UNARY, slice_str("?"), false, -1);
    while (atomic_load(&echo_calls_open) == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    grpc_request_cancel(record.request);
    grpc_request_cancel(record.request);
    expect_eq(record.n_ends, 0);
    while (atomic_load(&echo_calls_open) > 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_eq(record.n_ends, 1);
    expect_eq(record.code, LAPSE_CANCELLED);
    teardown();
}

Test(grpc, a_call_cancelled_before_it_left_was_never_sent)
{
    setup(0, NULL);
    struct record record = {0};
    start_call(&record, ECHO_UNARY, slice_str("x"), false, -1);
    grpc_request_cancel(record.request);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_CANCELLED);
    expect_not(record.sent);
    teardown();
}

Test(grpc, a_reader_may_cancel_among_messages)
{
    setup(0, NULL);
    struct record record = {.cancel_at = 5};
    start_call(&record, ECHO_COUNT, slice_str("100000"), false, -1);
    run_until_ended(&record);
    expect_eq(record.n_messages, 5);
    expect_eq(record.code, LAPSE_CANCELLED);
    teardown();
}

Test(grpc, losing_the_connection_ends_every_call)
{
    setup(0, NULL);
    struct record waiting = {0}, unsent = {0};
    start_call(&waiting, ECHO_UNARY, slice_str("?"), false, -1);
    while (atomic_load(&echo_calls_open) == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    start_call(&unsent, ECHO_UNARY, slice_str("x"), false, -1);
    stream_close(grpc_connection_stream(connection), &(struct lapse_error){LAPSE_UNAVAILABLE, "cut"});
    run_until_ended(&waiting);
    run_until_ended(&unsent);
    expect_eq(waiting.code, LAPSE_UNAVAILABLE);
    expect(waiting.sent);
    expect_eq(unsent.code, LAPSE_UNAVAILABLE);
    teardown();
}

static void linger(struct stream *stream, const struct lapse_error *cause)
{
    (void)stream, (void)cause;
}

Test(grpc, closing_a_channel_ends_its_calls_while_the_stream_still_waits_for_the_server)
{
    setup(0, NULL);
    struct record waiting = {0};
    start_call(&waiting, ECHO_UNARY, slice_str("?"), false, -1);
    while (atomic_load(&echo_calls_open) == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    struct stream *stream = grpc_channel_stream(channel);
    const struct stream_ops *ops = stream->ops;
    struct stream_ops lingering = *ops;
    lingering.close = linger;
    stream->ops = &lingering;
    grpc_channel_close(channel);
    expect_eq(waiting.n_ends, 0, "nothing is called back on the caller's stack");
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    expect_eq(waiting.n_ends, 1);
    expect_eq(waiting.code, LAPSE_UNAVAILABLE);
    expect(waiting.sent);
    stream->ops = ops;
    stream_close(stream, NULL);
    teardown();
}

Test(grpc, an_exhausted_channel_finishes_open_calls_and_accepts_no_new_ones)
{
    setup(0, NULL);
    struct record chat = {0}, last = {0};
    expect_eq(nghttp2_session_set_next_stream_id(channel->h2.session, 2 * LIMIT_CALLS_PER_CONNECTION - 3), 0);
    start_call(&chat, ECHO_CHAT, slice_str("one"), true, -1);
    expect(grpc_channel_is_ready(channel));
    expect_not(grpc_channel_is_exhausted(channel));
    start_call(&last, ECHO_UNARY, slice_str("last"), false, -1);
    expect_not(grpc_channel_is_ready(channel));
    expect(grpc_channel_is_exhausted(channel));
    expect_not(goaway_seen, "nothing is called back on the caller's stack");
    run_until_ended(&last);
    expect_eq(last.code, LAPSE_OK);
    expect(goaway_seen);
    grpc_request_half_close(chat.request);
    run_until_ended(&chat);
    expect_eq(chat.code, LAPSE_OK);
    teardown();
}

Test(grpc, a_server_that_shuts_down_finishes_open_calls_and_accepts_no_new_ones)
{
    setup(0, NULL);
    struct record chat = {0}, late = {0};
    start_call(&chat, ECHO_CHAT, slice_str("one"), true, -1);
    while (chat.n_messages == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    grpc_connection_shutdown(connection, 60000);
    /* This call is sent before the client receives GOAWAY. It is refused, and is known not to have been executed. */
    start_call(&late, ECHO_UNARY, slice_str("late"), false, -1);
    while (!goaway_seen)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_not(grpc_channel_is_ready(channel));
    expect_eq(grpc_channel_call(channel, ECHO_UNARY, NULL, slice_str("x"), false, -1, &recorder, &late, NULL).code,
              LAPSE_UNAVAILABLE);
    grpc_request_half_close(chat.request);
    run_until_ended(&chat);
    expect_eq(chat.code, LAPSE_OK);
    run_until_ended(&late);
    expect_eq(late.code, LAPSE_UNAVAILABLE);
    expect_not(late.sent);
    while (connection != NULL)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_eq(connection_why.code, LAPSE_OK, "%s", connection_why.message);
    teardown();
}

Test(grpc, a_shutdown_waits_no_longer_than_its_grace)
{
    setup(0, NULL);
    struct record record = {0};
    start_call(&record, ECHO_UNARY, slice_str("?"), false, -1);
    while (atomic_load(&echo_calls_open) == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    grpc_connection_shutdown(connection, 3600000);
    grpc_connection_shutdown(connection, 20);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_UNAVAILABLE);
    teardown();
}

Test(grpc, a_thousand_calls_share_a_connection)
{
    enum { CALLS = 1000, AT_ONCE = 100 };
    static struct record records[CALLS];
    setup(0, NULL);
    unsigned started = 0, ended = 0;
    while (ended < CALLS) {
        while (started < CALLS && started - ended < AT_ONCE) {
            char text[16];
            (void)snprintf(text, sizeof text, "%u", started);
            start_call(&records[started], ECHO_UNARY, slice_str(text), false, 60000);
            started++;
        }
        (void)uv_run(&loop, UV_RUN_ONCE);
        for (ended = 0; ended < started && records[ended].n_ends == 1; ended++)
            ;
    }
    for (unsigned i = 0; i < CALLS; i++) {
        expect_eq(records[i].code, LAPSE_OK);
        expect_eq(strtoul(records[i].last, NULL, 10), i);
    }
    teardown();
}

Test(grpc, a_quiet_connection_without_calls_is_closed)
{
    setup(0, &(struct grpc_server_limits){.idle_timeout_ms = 30});
    expect_eq(call_unary("x").code, LAPSE_OK);
    while (!channel_closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
    teardown();
}

Test(grpc, a_request_that_waited_during_a_pause_of_the_server_is_not_executed)
{
    setup(0, &(struct grpc_server_limits){.pause_timeout_ms = 2400});
    for (const uint64_t until_ms = uv_now(&loop) + 2500; uv_now(&loop) < until_ms;)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_eq(call_unary("x").code, LAPSE_OK, "an idle connection is not a pause");
    uv_sleep(2500);
    expect_eq(call_unary("x").code, LAPSE_UNAVAILABLE);
    teardown();
}

static bool refuse_open(struct grpc_connection *opened, const struct stream_peer *peer)
{
    (void)opened, (void)peer;
    return false;
}

Test(grpc, a_connection_that_the_application_refuses_is_closed)
{
    static const struct grpc_server_handler server = {refuse_open, NULL, on_server_close};
    static const struct grpc_channel_handler client = {.on_close = on_channel_close};
    struct stream *a = NULL, *b = NULL;
    CHECK(uv_loop_init(&loop) == 0);
    stream_pair(&loop, &client_peer, &server_peer, 0, &a, &b);
    connection = grpc_serve(&loop, b, echo_methods, ECHO_METHODS, NULL, &server, NULL);
    channel = grpc_channel_new(&loop, a, &(struct grpc_channel_options){.authority = "x"}, &client, NULL);
    while (!channel_closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
    teardown();
}

/* Exchanges one message on an open call, and runs the channel's deferred step. */
static void exchange_message(struct record *chat)
{
    const unsigned before = chat->n_messages;
    (void)grpc_request_send(chat->request, slice_str("x"));
    while (chat->n_messages == before)
        (void)uv_run(&loop, UV_RUN_ONCE);
    h2_run_deferred(&channel->h2);
}

Test(grpc, input_postpones_the_keepalive_timer_only_after_half_of_its_interval)
{
    enum { KEEPALIVE_MS = 3600 * 1000 };
    struct record chat = {0};
    setup(0, NULL);
    grpc_channel_set_keepalive(channel, KEEPALIVE_MS, KEEPALIVE_MS);
    start_call(&chat, ECHO_CHAT, slice_of(NULL, 0), true, -1);
    struct h2 *h2 = &channel->h2;
    const int64_t late_ms = h2_now(h2) + KEEPALIVE_MS * 3 / 4;
    h2_timer_set(h2, late_ms);
    exchange_message(&chat);
    expect_eq(h2->timer_at_ms, late_ms);
    const int64_t earlier_input_ms = h2->last_input_ms;
    h2_timer_set(h2, h2_now(h2) + KEEPALIVE_MS / 4);
    exchange_message(&chat);
    /* Only the first deferred step postpones the timer, and that step may run before the response arrives. */
    expect_geq(h2->timer_at_ms, earlier_input_ms + KEEPALIVE_MS);
    expect_leq(h2->timer_at_ms, h2->last_input_ms + KEEPALIVE_MS);
    teardown();
}

/* The server never sends anything, because its side of the pair has no handler. */
Test(grpc, a_silent_server_times_out)
{
    static const struct grpc_channel_handler client = {.on_close = on_channel_close};
    const struct grpc_channel_options options = {.authority = "x", .keepalive_ms = 20, .keepalive_timeout_ms = 20};
    struct stream *a = NULL, *b = NULL;
    CHECK(uv_loop_init(&loop) == 0);
    stream_pair(&loop, &client_peer, &server_peer, 0, &a, &b);
    channel = grpc_channel_new(&loop, a, &options, &client, NULL);
    while (!grpc_channel_is_ready(channel))
        (void)uv_run(&loop, UV_RUN_ONCE);
    struct record record = {0};
    start_call(&record, ECHO_UNARY, slice_str("x"), false, -1);
    run_until_ended(&record);
    expect_eq(record.code, LAPSE_UNAVAILABLE);
    teardown();
}

/* --- syntaxes ----------------------------------------------------------------------------------------------------- */

Test(grpc_wire, timeouts_are_read_strictly_and_rounded_up)
{
    static const struct {
        const char *text;
        int64_t ms; /* -1 if it is rejected. */
    } cases[] = {
        {"1S", 1000},
        {"250m", 250},
        {"0n", 0},
        {"1n", 1},
        {"1001u", 2},
        {"2M", 120000},
        {"99999999H", 359999996400000},
        {"", -1},
        {"S", -1},
        {"1", -1},
        {"1s", -1},
        {"-1S", -1},
        {"+1S", -1},
        {" 1S", -1},
        {"100000000m", -1},
        {"1.5S", -1},
        {"1SS", -1},
        {"0x1S", -1},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int64_t ms = -1;
        bool ok = grpc_timeout_parse(slice_str(cases[i].text), &ms);
        expect_eq(ok, cases[i].ms >= 0, "%s", cases[i].text);
        expect_eq(ms, cases[i].ms, "%s", cases[i].text);
    }
}

Test(grpc_wire, timeouts_survive_being_written)
{
    static const int64_t values[] = {0, 1, 999, 99999999, 100000000, 99999999999, 100000000000, INT64_MAX};
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        char text[GRPC_TIMEOUT_TEXT_SIZE];
        int64_t ms = -1;
        grpc_timeout_format(values[i], text);
        expect(grpc_timeout_parse(slice_str(text), &ms), "%s", text);
        expect_leq(ms, values[i]);
        expect_geq(ms, values[i] < 359999996400000 ? values[i] - values[i] / 1000 : 359999996400000, "%s", text);
    }
}

Test(grpc_wire, messages_survive_percent_encoding)
{
    static const char *const strings[] = {"", "plain", "100%", "%41", " ", " a  ", "line\nbreak", "ü – 日本 🙂"};
    for (size_t i = 0; i < ARRAY_LEN(strings); i++) {
        char encoded[256], decoded[256];
        size_t len = grpc_message_encode(strings[i], encoded, sizeof encoded);
        for (size_t j = 0; j < len; j++)
            expect(encoded[j] >= 0x20 && encoded[j] <= 0x7E);
        expect(nghttp2_check_header_value_rfc9113((const uint8_t *)encoded, len), "'%s'", encoded);
        grpc_message_decode(slice_of(encoded, len), decoded, sizeof decoded);
        expect_str_eq(decoded, strings[i]);
    }
}

Test(grpc_wire, a_message_is_truncated_at_a_character_boundary)
{
    char encoded[10], decoded[4];
    expect_eq(grpc_message_encode("aüü", encoded, sizeof encoded), 7);               /* a%C3%BC */
    expect_eq(grpc_message_encode("ask the  operator", encoded, sizeof encoded), 7); /* No space ends the value. */
    grpc_message_decode(slice_str("a%C3%BC%C3%BC"), decoded, sizeof decoded);
    expect_str_eq(decoded, "aü");
    grpc_message_decode(slice_str("%FF%zz%"), encoded, sizeof encoded);
    expect_str_eq(encoded, "?%zz%");
}

Test(grpc_wire, only_grpc_content_types_are_accepted)
{
    expect(grpc_content_type_is_ours(slice_str("application/grpc")));
    expect(grpc_content_type_is_ours(slice_str("application/grpc+proto")));
    expect(grpc_content_type_is_ours(slice_str("application/grpc;charset=utf-8")));
    expect_not(grpc_content_type_is_ours(slice_str("application/grpc+json")));
    expect_not(grpc_content_type_is_ours(slice_str("application/grpc-web")));
    expect_not(grpc_content_type_is_ours(slice_str("application/json")));
    expect_not(grpc_content_type_is_ours(slice_str("")));
}
