/* Tests JSON calls on the gRPC port, using raw frames: accepted requests, error responses, and that no limit is higher
 * than for gRPC. tests/e2e/api/test_json.py uses real services. */

#include "base/wire.h"
#include "net/grpc/limits.h"
#include "proto/api/json_transcoder.h"
#include "proto/lapse/v1/grants.pb.h"
#include "tests/unit/net/grpc/grpc_raw.h"
#include "tests/unit/unit.h"

/* --- a service ---------------------------------------------------------------------------------------------------- */

static unsigned closed, messages;

static void on_close(struct grpc_call *call)
{
    (void)call;
    closed++;
}

/* Returns NOT_FOUND for the grant "01", never responds for "02", and returns an empty message otherwise. */
static void on_get(struct grpc_call *call, struct slice message)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field grant = {0};
    (void)wire_next(&reader, &grant);
    messages++;
    if (slice_equal(grant.bytes, slice_str("01")))
        grpc_call_finish(call, LAPSE_NOT_FOUND, "no grant \"01\"");
    else if (!slice_equal(grant.bytes, slice_str("02")))
        grpc_call_reply(call, slice_of(NULL, 0));
}

/* Returns the request's `revision` as progress. Rejects a request with `snapshot`, and completes an empty request
 * immediately. */
static void on_watch(struct grpc_call *call, struct slice message)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    uint64_t asked[8] = {0};
    messages++;
    while (wire_next(&reader, &field))
        asked[field.number % 8] = field.value;
    if (asked[lapse_v1_WatchRequest_snapshot_tag] != 0) {
        grpc_call_finish(call, LAPSE_PERMISSION_DENIED, "no role");
    } else if (asked[lapse_v1_WatchRequest_revision_tag] == 0) {
        grpc_call_finish(call, LAPSE_OK, NULL);
    } else {
        struct buf progress;
        buf_init(&progress, 64);
        struct wire_writer writer = wire_writer(&progress);
        wire_put_uint(&writer, lapse_v1_WatchResponse_epoch_tag, asked[lapse_v1_WatchRequest_epoch_tag]);
        size_t mark = wire_begin(&writer, lapse_v1_WatchResponse_progress_tag);
        wire_put_uint(&writer, lapse_v1_Progress_revision_tag, asked[lapse_v1_WatchRequest_revision_tag]);
        wire_end(&writer, mark);
        struct blob *blob = blob_new(buf_slice(&progress));
        (void)grpc_call_send(call, blob);
        blob_unref(blob);
        buf_free(&progress);
    }
}

static const struct grpc_method methods[] = {
    {.path = "/lapse.v1.Grants/Get", .on_message = on_get, .on_close = on_close, .flag = "lapse-stale"},
    {.path = "/lapse.v1.Grants/Watch", .server_streams = true, .on_message = on_watch, .on_close = on_close},
    {.path = "/lapse.v1.Cluster/Standby", .server_streams = true, .on_message = on_watch, .on_close = on_close},
    {.path = "/lapse.v1.Enforcement/Subscribe", .client_streams = true, .server_streams = true},
};

/* --- a server ----------------------------------------------------------------------------------------------------- */

static uv_loop_t loop;
static struct raw raw;
static struct grpc_connection *connection;
static const struct stream_peer nobody;

static void on_connection_close(struct grpc_connection *gone, const struct lapse_error *why)
{
    (void)why;
    expect_eq(gone, connection);
    connection = NULL;
}

static void setup(void)
{
    static const struct grpc_server_handler handler = {.on_close = on_connection_close, .transcoder = &json_transcoder};
    struct stream *a = NULL, *b = NULL;
    CHECK(uv_loop_init(&loop) == 0);
    stream_pair(&loop, &nobody, &nobody, 0, &a, &b);
    connection = grpc_serve(&loop, b, methods, ARRAY_LEN(methods), NULL, &handler, NULL);
    raw_begin(&raw, a, false);
    while (!raw.open)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    raw_send(&raw, RAW_PREFACE, strlen(RAW_PREFACE));
    raw_frame(&raw, F_SETTINGS, 0, 0, NULL, 0);
}

static void teardown(void)
{
    if (raw.stream != NULL)
        stream_close(raw.stream, NULL);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    expect_null(connection);
    expect_eq(closed, messages, "every call that the service knew of was closed");
    expect_eq(uv_loop_close(&loop), 0);
    raw_end(&raw);
}

TestSuite(json_transcoder, .init = setup, .fini = teardown);

static void run_until_ends(unsigned ends)
{
    while (raw.ends < ends && !raw.closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

#define POST(path) ":method", "POST", ":scheme", "https", ":path", (path), ":authority", "x"
#define GET(path) ":method", "GET", ":scheme", "https", ":path", (path), ":authority", "x"
#define JSON "content-type", "application/json"

static void send_request(const char *const *fields, const char *body)
{
    static uint32_t stream_id;
    stream_id += stream_id == 0 ? 1 : 2;
    raw.headers[0] = '\0';
    buf_clear(&raw.data);
    raw_headers(&raw, END_HEADERS | (body == NULL ? END_STREAM : 0), stream_id, fields);
    if (body != NULL)
        raw_frame(&raw, F_DATA, END_STREAM, stream_id, body, strlen(body));
}

static void expect_output(const char *header, const char *body)
{
    expect_not_null(strstr(raw.headers, header), "%s is not in\n%s", header, raw.headers);
    expect(slice_equal(buf_slice(&raw.data), slice_str(body)), "%.*s\ninstead of\n%s", (int)raw.data.len,
           (const char *)raw.data.data, body);
}

/* Sends a request and checks the complete response. */
static void expect_answer(const char *const *fields, const char *request, const char *header, const char *body)
{
    unsigned ends = raw.ends;
    send_request(fields, request);
    run_until_ends(ends + 1);
    expect_output(header, body);
}

static const char *const get_fields[] = {POST("/lapse.v1.Grants/Get"), JSON, NULL};

/* --- calls -------------------------------------------------------------------------------------------------------- */

Test(json_transcoder, a_call_gets_a_json_response)
{
    expect_answer(get_fields, "{\"grant_id\":\"03\"}", ":status: 200\ncontent-type: application/json\n", "{}");
    expect_not_null(strstr(raw.headers, "x-request-id: "));
    expect_null(strstr(raw.headers, "grpc-"));
}

Test(json_transcoder, a_call_with_large_headers_fails_alone)
{
    uint8_t block[16384];
    size_t len = 0;
    for (const char *const *at = get_fields; *at != NULL; at += 2)
        len += raw_field(block + len, at[0], at[1]);
    for (int i = 0; i < 1000; i++)
        len += raw_field(block + len, "x-more", "1");
    expect_answer(get_fields, "{\"grant_id\":\"03\"}", ":status: 200\n", "{}");
    raw_frame(&raw, F_HEADERS, END_HEADERS | END_STREAM, 101, block, len);
    run_until_ends(2);
    expect_not_null(strstr(raw.headers, ":status: 429\ncontent-type: application/json\n"), "%s", raw.headers);
    expect_eq(raw.goaway, -1);
}

Test(json_transcoder, grpc_is_served_on_the_same_listener)
{
    const char *const fields[] = {
        POST("/lapse.v1.Grants/Get"), "content-type", "application/grpc", "te", "trailers", NULL};
    unsigned ends = raw.ends;
    raw_headers(&raw, END_HEADERS, 101, fields);
    raw_message(&raw, END_STREAM, 101, 0, 0, "");
    run_until_ends(ends + 1);
    expect_not_null(strstr(raw.headers, "grpc-status: 0\n"), "%s", raw.headers);
    expect_eq(raw.data.len, 5);
}

Test(json_transcoder, an_error_is_an_http_error_with_its_code)
{
    expect_answer(get_fields, "{\"grant_id\":\"01\"}", ":status: 404\n",
                  "{\"code\":\"not_found\",\"message\":\"no grant \\\"01\\\"\"}");
    expect_answer(get_fields, "{\"id\":\"01\"}", ":status: 400\n",
                  "{\"code\":\"invalid_argument\",\"message\":\"lapse.v1.GetRequest has no field \\\"id\\\"\"}");
}

Test(json_transcoder, a_deadline_ends_the_call)
{
    const char *const fields[] = {POST("/lapse.v1.Grants/Get"), JSON, "connect-timeout-ms", "20", NULL};
    const char *const wrong[] = {POST("/lapse.v1.Grants/Get"), JSON, "connect-timeout-ms", "1s", NULL};
    expect_answer(
        fields, "{\"grant_id\":\"02\"}", ":status: 504\n",
        "{\"code\":\"deadline_exceeded\",\"message\":\"the call's deadline passed before the server responded\"}");
    expect_answer(
        wrong, "{}", ":status: 400\n",
        "{\"code\":\"invalid_argument\",\"message\":\"invalid Connect-Timeout-Ms header: expected up to 10 digits\"}");
}

/* --- streams ------------------------------------------------------------------------------------------------------ */

static void run_until_data(const char *text)
{
    while (raw.data.len < strlen(text) && !raw.closed)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

Test(json_transcoder, a_stream_is_events_that_are_resumed_by_their_id)
{
    static const char first[] = "id: 1-7\ndata: {\"epoch\":\"1\",\"progress\":{\"revision\":\"7\"}}\n\n";
    static const char second[] = "id: 2-9\ndata: {\"epoch\":\"2\",\"progress\":{\"revision\":\"9\"}}\n\n";
    const char *const fields[] = {GET("/lapse.v1.Grants/Watch?message=%7B%22epoch%22:1,%22revision%22:7%7D"), NULL};
    const char *const again[] = {GET("/lapse.v1.Grants/Watch?message=%7B%22epoch%22:1,%22revision%22:7%7D"),
                                 "last-event-id", "2-9", NULL};
    send_request(fields, NULL);
    run_until_data(first);
    expect_output(":status: 200\ncontent-type: text/event-stream\n", first);
    send_request(again, NULL);
    run_until_data(second);
    expect_output(":status: 200\n", second);
}

Test(json_transcoder, the_deadline_error_of_a_stream_follows_its_events)
{
    const char *const fields[] = {POST("/lapse.v1.Grants/Watch"), JSON, "connect-timeout-ms", "30", NULL};
    expect_answer(fields, "{\"epoch\":1,\"revision\":7}", ":status: 200\n",
                  "id: 1-7\ndata: {\"epoch\":\"1\",\"progress\":{\"revision\":\"7\"}}\n\n"
                  "event: end\ndata: {\"code\":\"deadline_exceeded\","
                  "\"message\":\"the call's deadline passed before the server responded\"}\n\n");
}

Test(json_transcoder, a_stream_that_never_begins_is_an_http_error)
{
    const char *const fields[] = {POST("/lapse.v1.Grants/Watch"), JSON, NULL};
    expect_answer(fields, "{\"snapshot\":true}", ":status: 403\ncontent-type: application/json\n",
                  "{\"code\":\"permission_denied\",\"message\":\"no role\"}");
    expect_answer(fields, "{}", ":status: 200\ncontent-type: text/event-stream\n",
                  "event: end\ndata: {\"code\":\"ok\",\"message\":\"\"}\n\n");
}

/* --- rejected requests -------------------------------------------------------------------------------------------- */

static void expect_refusal(const char *const *fields, const char *request, const char *header, const char *word)
{
    unsigned ends = raw.ends;
    send_request(fields, request);
    run_until_ends(ends + 1);
    expect_not_null(strstr(raw.headers, header), "%s is not in\n%s", header, raw.headers);
    expect_not_null(memmem(raw.data.data, raw.data.len, word, strlen(word)), "%s is not in %.*s", word,
                    (int)raw.data.len, (const char *)raw.data.data);
    expect_eq(messages, 0, "the service receives no message");
}

Test(json_transcoder, a_web_page_is_refused)
{
    const char *const origin[] = {POST("/lapse.v1.Grants/Get"), JSON, "origin", "https://evil.example", NULL};
    const char *const none[] = {POST("/lapse.v1.Grants/Get"), JSON, "origin", "null", NULL};
    const char *const site[] = {GET("/lapse.v1.Grants/Watch"), "sec-fetch-site", "cross-site", NULL};
    expect_refusal(origin, "{}", ":status: 403\n", "a web page");
    expect_refusal(none, "{}", ":status: 403\n", "a web page");
    expect_refusal(site, NULL, ":status: 403\n", "a web page");
}

Test(json_transcoder, http_violations_get_http_errors)
{
    const char *const get[] = {GET("/lapse.v1.Grants/Get"), NULL};
    const char *const standby[] = {GET("/lapse.v1.Cluster/Standby"), NULL};
    const char *const put[] = {":method",    "PUT", ":scheme", "https", ":path", "/lapse.v1.Grants/Watch",
                               ":authority", "x",   JSON,      NULL};
    const char *const form[] = {POST("/lapse.v1.Grants/Get"), "content-type", "text/plain", NULL};
    const char *const none[] = {POST("/lapse.v1.Grants/Get"), NULL};
    const char *const gzip[] = {POST("/lapse.v1.Grants/Get"), JSON, "content-encoding", "gzip", NULL};
    const char *const path[] = {POST("/lapse.v1.Grants/Gte"), JSON, NULL};
    const char *const both[] = {POST("/lapse.v1.Enforcement/Subscribe"), JSON, NULL};
    expect_refusal(get, NULL, ":status: 405\n", "accepts only POST");
    expect_refusal(standby, NULL, "allow: POST\n", "accepts only POST");
    expect_refusal(put, "{}", "allow: GET, POST\n", "accepts only GET, POST");
    expect_refusal(form, "{}", ":status: 415\n", "application/json");
    expect_refusal(none, "{}", ":status: 415\n", "application/json");
    expect_refusal(gzip, "{}", ":status: 415\n", "not compressed");
    expect_refusal(path, "{}", ":status: 404\n", "/openapi.json");
    expect_refusal(both, "{}", ":status: 501\n", "use gRPC");
}

Test(json_transcoder, a_message_is_in_the_query_or_the_body_but_not_both)
{
    const char *const get[] = {GET("/lapse.v1.Grants/Watch"), NULL};
    const char *const post[] = {POST("/lapse.v1.Grants/Get?message={}"), JSON, NULL};
    expect_refusal(get, "{}", ":status: 400\n", "in its query");
    expect_refusal(post, "{}", ":status: 400\n", "in its query");
}

Test(json_transcoder, a_grpc_path_has_no_query)
{
    const char *const fields[] = {
        POST("/lapse.v1.Grants/Get?x"), "content-type", "application/grpc", "te", "trailers", NULL};
    unsigned ends = raw.ends;
    send_request(fields, "");
    run_until_ends(ends + 1);
    expect_not_null(strstr(raw.headers, "grpc-status: 12\n"), "%s", raw.headers);
}

/* --- limits ------------------------------------------------------------------------------------------------------- */

/* Sends as much of a body as the server's window accepts at once. Returns true if the request is still open. */
static bool send_piece(uint32_t stream_id)
{
    static const char piece[16000];
    raw_frame(&raw, F_DATA, 0, stream_id, piece, sizeof piece);
    for (int i = 0; i < 4; i++)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    return raw.ends == 0 && !raw.closed;
}

Test(json_transcoder, a_body_that_is_too_large_is_rejected_while_it_is_received)
{
    size_t pieces = 0;
    raw_headers(&raw, END_HEADERS, 1, get_fields);
    while (send_piece(1))
        expect_leq(++pieces * 16000, LIMIT_JSON_IN + 16000);
    expect_not_null(strstr(raw.headers, ":status: 429\n"), "%s", raw.headers);
    for (int i = 0; i < 100; i++)
        (void)send_piece(1);
    expect(raw.reset == -1 && !raw.closed, "curl forgets the answer when it may not send the rest");
}

/* JSON bodies have the same limit per connection as gRPC messages, although one JSON body may be eight times as
 * long. */
Test(json_transcoder, all_bodies_of_a_connection_together_are_bounded)
{
    size_t bytes = 0;
    for (uint32_t id = 1; raw.ends == 0 && !raw.closed; id += 2) {
        raw_headers(&raw, END_HEADERS, id, get_fields);
        for (int i = 0; i < 32 && send_piece(id); i++)
            bytes += 16000;
    }
    expect_leq(bytes, LIMIT_STREAMS_PER_CONNECTION * LIMIT_MESSAGE_IN);
    expect_not_null(strstr(raw.headers, ":status: 429\n"), "%s", raw.headers);
}
