/* Tests the descriptor-based JSON that programs receive. test_json_mapping.py compares it with protobuf's own
 * converter. */
#include <jansson.h>

#include "base/limits.h"
#include "proto/api/json.h"
#include "proto/command/event.h"
#include "store/store.h"
#include "tests/unit/unit.h"

static struct buf json, bytes;

static void setup(void)
{
    buf_init(&json, LIMIT_MESSAGE_OUT);
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
}

static void teardown(void)
{
    buf_free(&json);
    buf_free(&bytes);
}

TestSuite(json, .init = setup, .fini = teardown);

static json_t *parse_output(void)
{
    json_error_t error;
    json_t *value = json_loadb((const char *)json.data, json.len, JSON_REJECT_DUPLICATES, &error);
    expect_not_null(value, "%s: %.*s", error.text, (int)json.len, (const char *)json.data);
    return value;
}

Test(json, an_event_has_the_names_of_its_schema)
{
    struct grant grant = {.id = grant_id_make(1767225600000, (const uint8_t *)"0123456789"),
                          .state = GRANT_REVOKED,
                          .subject = slice_str("user:dev1"),
                          .resource = slice_str("db/prod/orders"),
                          .actions = {slice_str("connect"), slice_str("read")},
                          .n_actions = 2,
                          .justification = slice_str("\"quoted\"\n\\ and \xC3\xA9"),
                          .break_glass = true,
                          .deadline_ms = 1767229200000,
                          .token_sha256 = slice_of("abcd", 4)};
    struct event_message event = {.revision = 9007199254740993,
                                  .time_ms = 1767225600001,
                                  .type = STORE_EVENT_REVOKED,
                                  .grant = &grant,
                                  .actor = slice_str("user:ops")};
    expect(lapse_is_ok(event_encode(&event, &bytes)));
    expect(lapse_is_ok(json_of_message("lapse.v1.Event", buf_slice(&bytes), &json)));
    json_t *value = parse_output();
    json_t *shown = json_object_get(value, "grant");
    expect_str_eq(json_string_value(json_object_get(value, "revision")), "9007199254740993");
    expect_str_eq(json_string_value(json_object_get(value, "type")), "EVENT_REVOKED");
    expect_str_eq(json_string_value(json_object_get(value, "actor")), "user:ops");
    expect_str_eq(json_string_value(json_object_get(shown, "state")), "REVOKED");
    expect_str_eq(json_string_value(json_object_get(shown, "justification")), "\"quoted\"\n\\ and \xC3\xA9");
    expect_eq(json_array_size(json_object_get(shown, "actions")), 2);
    expect(json_is_true(json_object_get(shown, "break_glass")));
    expect_str_eq(json_string_value(json_object_get(shown, "token_sha256")), "YWJjZA==");
    expect_null(json_object_get(shown, "ticket"), "empty fields are omitted");
    expect_null(json_object_get(value, "point"));
    json_decref(value);
}

/* An auditor must be able to distinguish "nobody had to confirm" from "not known". */
Test(json, an_explicit_zero_survives_a_round_trip)
{
    struct buf again;
    buf_init(&again, LIMIT_MESSAGE_OUT);
    const struct event_message event = {
        .revision = 5, .type = STORE_EVENT_REVOKED, .barrier_id = 5, .has_barrier_points = true};
    expect(lapse_is_ok(event_encode(&event, &bytes)));
    expect(lapse_is_ok(json_of_message("lapse.v1.Event", buf_slice(&bytes), &json)));
    expect(
        slice_equal(buf_slice(&json), slice_str("{\"revision\":\"5\",\"type\":\"EVENT_REVOKED\",\"barrier_id\":\"5\","
                                                "\"barrier_points\":0}")));
    expect(lapse_is_ok(json_to_message("lapse.v1.Event", buf_slice(&json), &again, NULL)));
    expect(slice_equal(buf_slice(&again), buf_slice(&bytes)));
    buf_free(&again);
}

Test(json, text_that_is_no_utf8_becomes_the_replacement_character)
{
    expect(lapse_is_ok(json_of_text(slice_str("a\xFF\xC3(b\x01\x7F"), &json)));
    expect(slice_equal(buf_slice(&json), slice_str("\"a\xEF\xBF\xBD\xEF\xBF\xBD(b\\u0001\x7F\"")));
    buf_clear(&json);
    expect(lapse_is_ok(json_of_text(slice_str("\xE2\x82"), &json)), "cut short");
    expect(slice_equal(buf_slice(&json), slice_str("\"\xEF\xBF\xBD\xEF\xBF\xBD\"")));
}

Test(json, unknown_fields_are_skipped_and_unknown_values_stay_numbers)
{
    expect(lapse_is_ok(json_of_message("lapse.v1.Event", slice_str("\x18\x7E\xF8\x3F\x05"), &json)));
    expect(slice_equal(buf_slice(&json), slice_str("{\"type\":126}")));
}

Test(json, malformed_bytes_are_rejected)
{
    static const char *const cases[] = {"\x0A", "\x0A\x01x", "\x22\x02\x0A\x05", "\x08\x01\x08\x02"};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        buf_clear(&json);
        expect_eq(json_of_message("lapse.v1.Event", slice_str(cases[i]), &json).code, LAPSE_INVALID_ARGUMENT,
                  "case %zu", i);
    }
    expect_eq(json_of_message("lapse.v1.Nothing", slice_str(""), &json).code, LAPSE_INVALID_ARGUMENT);
}
