/* Tests that console requests become calls that liblapse can retry: every method that supports a request_id gets
 * one. */

#include "base/limits.h"
#include "client/integrations/console/methods.h"
#include "proto/api/json.h"
#include "tests/unit/unit.h"

/* The arguments that the node would receive, converted back to JSON, and the `request_id` passed to liblapse. */
struct read {
    lapse_result result;
    struct lapse_error error;
    char request_id[LIMIT_REQUEST_ID + 1];
    json_t *told;
};

static struct read read_arguments(const char *path, const char *text)
{
    struct methods methods = STAILQ_HEAD_INITIALIZER(methods);
    const struct console_method *method = methods_find(&methods, path);
    struct read read = {.told = NULL};
    const char *request_id = NULL;
    json_t *json = NULL;
    struct buf message;
    expect_not_null(method, "%s", path);
    expect_eq(methods_find(&methods, path), method, "found again, it is the same");
    buf_init(&message, LIMIT_MESSAGE_IN);
    read.result = method_read(method, slice_str(text), &message, &json, &request_id, &read.error);
    if (request_id != NULL)
        (void)snprintf(read.request_id, sizeof read.request_id, "%s", request_id);
    if (lapse_is_ok(read.result))
        read.told = json_value_of_message(method->schema->request, buf_slice(&message), NULL);
    buf_free(&message);
    json_decref(json);
    methods_free(&methods);
    return read;
}

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text == NULL ? "" : text;
}

Test(console_methods, a_change_gets_a_request_id_and_keeps_one_that_it_has)
{
    struct read fresh = read_arguments("/lapse.v1.Grants/Complete", "{\"grant_id\": \"G\", \"requestId\": \"\"}");
    expect(lapse_is_ok(fresh.result), "%s", fresh.error.message);
    expect_eq(strlen(fresh.request_id), 36);
    expect_str_eq(text_of(fresh.told, "request_id"), fresh.request_id);
    json_decref(fresh.told);

    struct read given = read_arguments("/lapse.v1.Grants/Complete", "{\"requestId\": \"mine\"}");
    expect_str_eq(given.request_id, "mine");
    expect_str_eq(text_of(given.told, "request_id"), "mine");
    json_decref(given.told);
}

Test(console_methods, read_only_calls_are_forwarded_unchanged)
{
    struct read read = read_arguments("/lapse.v1.Grants/List", "");
    expect(lapse_is_ok(read.result), "%s", read.error.message);
    expect_str_eq(read.request_id, "");
    expect_eq(json_object_size(read.told), 0);
    json_decref(read.told);
}

Test(console_methods, invalid_arguments_are_rejected_and_not_corrected)
{
    const char *const wrong[][2] = {{"{", "invalid JSON"},
                                    {"[]", "object"},
                                    {"{\"request_id\": 7}", "request_id"},
                                    {"{\"request_id\": \"a\", \"requestId\": \"b\"}", "request"},
                                    {"{\"nothing\": 1}", "nothing"}};
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct read read = read_arguments("/lapse.v1.Grants/Complete", wrong[i][0]);
        expect_eq(read.result.code, LAPSE_INVALID_ARGUMENT, "%s", wrong[i][0]);
        expect(strstr(read.error.message, wrong[i][1]) != NULL, "%s: %s", wrong[i][0], read.error.message);
    }
}

Test(console_methods, no_other_methods_exist)
{
    struct methods methods = STAILQ_HEAD_INITIALIZER(methods);
    expect_null(methods_find(&methods, "/lapse.v1.Grants/Nothing"));
    expect_null(methods_find(&methods, "/grpc.health.v1.Health/Check"));
}
