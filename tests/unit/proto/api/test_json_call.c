/* Tests JSON calls: the Connect protocol's unary form, and event streams that resume after an interruption. */

#include "base/limits.h"
#include "base/wire.h"
#include "proto/api/json.h"
#include "proto/api/json_call.h"
#include "tests/unit/unit.h"

static struct buf message, out;
static struct lapse_error error;

static void setup(void)
{
    buf_init(&message, LIMIT_MESSAGE_OUT);
    buf_init(&out, LIMIT_MESSAGE_OUT);
}

static void teardown(void)
{
    buf_free(&message);
    buf_free(&out);
}

TestSuite(json_call, .init = setup, .fini = teardown);

static const struct schema_method *find_method(const char *path)
{
    const struct schema_method *found = schema_find_method(slice_str(path));
    expect_not_null(found, "%s", path);
    return found;
}

static void expect_out(const char *wanted)
{
    expect(slice_equal(buf_slice(&out), slice_str(wanted)), "%.*s instead of %s", (int)out.len, (const char *)out.data,
           wanted);
    buf_clear(&out);
}

/* Checks the JSON form of the current message. */
static void expect_message(const char *name, const char *wanted)
{
    buf_clear(&out);
    expect(lapse_is_ok(json_of_message(name, buf_slice(&message), &out)));
    expect_out(wanted);
}

/* --- Calls -------------------------------------------------------------------------------------------------------- */

Test(json_call, a_method_is_found_by_its_path)
{
    const struct schema_method *get = find_method("/lapse.v1.Grants/Get"),
                               *watch = find_method("/lapse.v1.Grants/Watch");
    expect_str_eq(get->request, "lapse.v1.GetRequest");
    expect_str_eq(get->response, "lapse.v1.GetResponse");
    expect(!get->client_streams && !get->server_streams);
    expect(!watch->client_streams && watch->server_streams && watch->reads_only);
    expect(find_method("/lapse.v1.Enforcement/Subscribe")->client_streams);
    expect_null(schema_find_method(slice_str("/lapse.v1.Grants/Grow")));
    expect_null(schema_find_method(slice_str("lapse.v1.Grants/Get")));
    expect_null(schema_find_method(slice_str("")));
}

/* Browsers may repeat a GET at any time. */
Test(json_call, only_a_stream_that_declares_no_side_effects_is_read_only)
{
    expect(!find_method("/lapse.v1.Cluster/Standby")->reads_only);
    expect(find_method("/lapse.v1.Audit/Tail")->reads_only);
    expect(find_method("/lapse.v1.Audit/Evidence")->reads_only);
}

Test(json_call, an_empty_body_is_an_empty_message)
{
    expect(lapse_is_ok(json_call_read(find_method("/lapse.v1.Cluster/Status"), slice_str(""), &message, &error)));
    expect_eq(message.len, 0);
}

Test(json_call, a_wrong_field_is_reported)
{
    lapse_result result =
        json_call_read(find_method("/lapse.v1.Grants/Get"), slice_str("{\"grant\": \"01\"}"), &message, &error);
    expect_eq(result.code, LAPSE_INVALID_ARGUMENT);
    expect_str_eq(error.message, "lapse.v1.GetRequest has no field \"grant\"");
}

Test(json_call, a_query_has_the_message_percent_encoded)
{
    expect(lapse_is_ok(json_call_query(slice_str(""), &out, &error)));
    expect_out("");
    expect(lapse_is_ok(json_call_query(slice_str("message=%7B%22a+b%22%3a%20%22%2B%25%22}"), &out, &error)));
    expect_out("{\"a b\": \"+%\"}");
    expect_eq(json_call_query(slice_str("massage={}"), &out, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_eq(json_call_query(slice_str("message={}&connect=v1"), &out, &error).code, LAPSE_INVALID_ARGUMENT);
}

Test(json_call, a_timeout_is_up_to_ten_digits)
{
    int64_t ms = -1;
    expect(json_call_timeout(slice_str("9999999999"), &ms));
    expect_eq(ms, 9999999999);
    expect(json_call_timeout(slice_str("0"), &ms));
    expect_eq(ms, 0);
    const char *const wrong[] = {"", "-1", "1s", "10000000000", " 1", "0x10"};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        expect(!json_call_timeout(slice_str(wrong[i]), &ms), "%s", wrong[i]);
}

Test(json_call, an_error_has_connects_code_and_status)
{
    expect(lapse_is_ok(json_call_status(LAPSE_CANCELLED, "say \"why\"\n", NULL, &out)));
    expect_out("{\"code\":\"canceled\",\"message\":\"say \\\"why\\\"\\n\"}");
    expect_eq(json_call_http_status(LAPSE_OK), 200);
    expect_eq(json_call_http_status(LAPSE_NOT_FOUND), 404);
    expect_eq(json_call_http_status(LAPSE_FAILED_PRECONDITION), 400);
    expect_eq(json_call_http_status(LAPSE_UNAUTHENTICATED), 401);
    expect_eq(json_call_http_status((enum lapse_code)99), 500);
}

/* --- Watch -------------------------------------------------------------------------------------------------------- */

static struct json_stream stream;

static lapse_result open_stream(const char *path, const char *request, const char *last_event_id)
{
    buf_clear(&message);
    expect(lapse_is_ok(json_call_read(find_method(path), slice_str(request), &message, &error)), "%s", error.message);
    return json_stream_begin(&stream, find_method(path), slice_str(last_event_id), &message, &error);
}

static void expect_event(const char *json, const char *wanted)
{
    struct buf answer;
    buf_init(&answer, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(json_to_message(stream.method->response, slice_str(json), &answer, &error)), "%s",
           error.message);
    expect(lapse_is_ok(json_stream_event(&stream, buf_slice(&answer), &out)));
    expect_out(wanted);
    buf_free(&answer);
}

Test(json_call, an_event_has_the_id_after_which_it_resumes)
{
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{}", "")));
    expect_event("{\"epoch\":2,\"event\":{\"revision\":41,\"actor\":\"user:dev1\"}}",
                 "id: 2-41\ndata: {\"epoch\":\"2\",\"event\":{\"revision\":\"41\",\"actor\":\"user:dev1\"}}\n\n");
    expect_event("{\"epoch\":2,\"progress\":{\"revision\":50}}",
                 "id: 2-50\ndata: {\"epoch\":\"2\",\"progress\":{\"revision\":\"50\"}}\n\n");
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{\"scope\":{\"subject\":\"user:dev1\"}}", "2-50")));
    expect_message("lapse.v1.WatchRequest",
                   "{\"scope\":{\"subject\":\"user:dev1\"},\"epoch\":\"2\",\"revision\":\"50\"}");
}

/* A browser's URL keeps the position at which the stream started, not the current one. */
Test(json_call, the_last_event_id_overrides_the_start_of_the_request)
{
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{\"epoch\":1,\"revision\":7}", "2-50")));
    struct wire_reader reader = wire_reader(buf_slice(&message));
    struct wire_field field;
    uint64_t last[4] = {0};
    while (wire_next(&reader, &field))
        last[field.number] = field.value;
    expect_eq(last[2], 2);
    expect_eq(last[3], 50);
}

/* If a client could resume after a partial snapshot, it would never get the rest of the snapshot. */
Test(json_call, a_snapshot_can_be_resumed_only_after_its_end)
{
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{\"snapshot\":true}", "")));
    expect_event("{\"epoch\":1,\"created\":{\"revision\":9}}",
                 "data: {\"epoch\":\"1\",\"created\":{\"revision\":\"9\"}}\n\n");
    expect_event("{\"epoch\":1,\"resync\":{\"reason\":\"no\"}}",
                 "data: {\"epoch\":\"1\",\"resync\":{\"reason\":\"no\"}}\n\n");
    expect_event("{\"epoch\":1,\"snapshot_grant\":{\"revision\":8}}",
                 "data: {\"epoch\":\"1\",\"snapshot_grant\":{\"revision\":\"8\"}}\n\n");
    expect_event("{\"epoch\":1,\"snapshot_end\":{\"revision\":9}}",
                 "id: 1-9\ndata: {\"epoch\":\"1\",\"snapshot_end\":{\"revision\":\"9\"}}\n\n");
}

Test(json_call, a_watch_from_now_on_can_be_resumed_where_it_began)
{
    static const char created[] = "{\"epoch\":1,\"created\":{\"revision\":9}}";
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{}", "")));
    expect_event(created, "id: 1-9\ndata: {\"epoch\":\"1\",\"created\":{\"revision\":\"9\"}}\n\n");
    /* A resync may follow this message, so the client must keep its previous event ID. */
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{}", "1-3")));
    expect_event(created, "data: {\"epoch\":\"1\",\"created\":{\"revision\":\"9\"}}\n\n");
}

Test(json_call, an_id_of_another_stream_is_refused)
{
    const char *const wrong[] = {"7", "1-", "-1", "1-2-3", "1-2 ", "x", "1-18446744073709551616"};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        expect_eq(open_stream("/lapse.v1.Grants/Watch", "{}", wrong[i]).code, LAPSE_INVALID_ARGUMENT, "%s", wrong[i]);
    expect_eq(open_stream("/lapse.v1.Audit/Tail", "{}", "1-7").code, LAPSE_INVALID_ARGUMENT);
    expect_eq(open_stream("/lapse.v1.Audit/Evidence", "{}", "7").code, LAPSE_INVALID_ARGUMENT);
}

/* --- Audit -------------------------------------------------------------------------------------------------------- */

/* `event` is a lapse.v1.Event: revision 5. */
Test(json_call, a_record_is_readable)
{
    expect(lapse_is_ok(open_stream("/lapse.v1.Audit/Tail", "{}", "")));
    expect_event("{\"record\":{\"epoch\":1,\"revision\":5,\"event\":\"CAU=\"}}",
                 "id: 5\ndata: {\"record\":{\"epoch\":\"1\",\"revision\":\"5\",\"event\":\"CAU=\",\"readable\":{"
                 "\"revision\":\"5\"}}}\n\n");
    buf_clear(&message);
    expect(lapse_is_ok(json_to_message(
        "lapse.v1.QueryResponse",
        slice_str("{\"epoch\":1,\"records\":[{\"revision\":1},{\"revision\":2}],\"next_page_token\":\"3\"}"), &message,
        &error)));
    expect(lapse_is_ok(json_call_write(find_method("/lapse.v1.Audit/Query"), buf_slice(&message), &out)));
    expect_out("{\"epoch\":\"1\",\"records\":[{\"revision\":\"1\"},{\"revision\":\"2\"}],\"next_page_token\":\"3\"}");
}

Test(json_call, an_audit_is_resumed_at_the_next_record)
{
    expect(lapse_is_ok(open_stream("/lapse.v1.Audit/Tail", "{\"from_revision\":3}", "")));
    expect_event("{\"head\":{\"revision\":2}}", "data: {\"head\":{\"revision\":\"2\"}}\n\n");
    expect_event("{\"record\":{\"epoch\":1,\"revision\":5}}",
                 "id: 5\ndata: {\"record\":{\"epoch\":\"1\",\"revision\":\"5\"}}\n\n");
    expect_event("{\"head\":{\"revision\":4}}", "data: {\"head\":{\"revision\":\"4\"}}\n\n");
    expect_event("{\"head\":{\"revision\":8}}", "id: 8\ndata: {\"head\":{\"revision\":\"8\"}}\n\n");
    expect(lapse_is_ok(open_stream("/lapse.v1.Audit/Tail", "{}", "8")));
    expect_message("lapse.v1.TailRequest", "{\"from_revision\":\"9\"}");
}

Test(json_call, a_stream_ends_with_its_status)
{
    expect(lapse_is_ok(json_stream_end(LAPSE_UNAVAILABLE, "this node is stopping", NULL, &out)));
    expect_out("event: end\ndata: {\"code\":\"unavailable\",\"message\":\"this node is stopping\"}\n\n");
}

Test(json_call, every_event_is_ascii)
{
    expect(lapse_is_ok(open_stream("/lapse.v1.Grants/Watch", "{}", "")));
    expect_event("{\"epoch\":2,\"event\":{\"revision\":4,\"actor\":\"\u00c5 \U0001f4bb\"}}",
                 "id: 2-4\ndata: {\"epoch\":\"2\",\"event\":{\"revision\":\"4\","
                 "\"actor\":\"\\u00c5 \\ud83d\\udcbb\"}}\n\n");
    expect(lapse_is_ok(json_stream_end(LAPSE_UNAVAILABLE, "\u2026", NULL, &out)));
    expect_out("event: end\ndata: {\"code\":\"unavailable\",\"message\":\"\\u2026\"}\n\n");
}
