#include "client/agent/sessions/local_message.h"

#include <jansson.h>

#include "base/check.h"
#include "client/agent/http/http_response.h"

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Copies a string member and removes it from the object, so that only the check request remains. An absent member
 * yields "". */
static lapse_result extract_text(json_t *object, const char *key, char *out, size_t size, struct lapse_error *error)
{
    const json_t *value = json_object_get(object, key);
    if (value == NULL)
        return lapse_ok();
    if (!json_is_string(value) || !slice_to_cstr(slice_str(json_string_value(value)), out, size) ||
        !slice_is_text(slice_str(out), false))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s must be one line of UTF-8, at most %zu bytes", key,
                          size - 1);
    (void)json_object_del(object, key);
    return lapse_ok();
}

static lapse_result extract_op(json_t *object, enum local_op *op, struct lapse_error *error)
{
    static const char *const names[] = {"check", "session_begin", "session_end"};
    char name[16] = "";
    lapse_result result = extract_text(object, "op", name, sizeof name, error);
    for (size_t i = 0; i < ARRAY_LEN(names) && lapse_is_ok(result); i++)
        if (strcmp(name, names[i]) == 0) {
            *op = (enum local_op)i;
            return result;
        }
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "op must be check, session_begin or session_end");
}

/* Copies and removes a boolean member. Returns false if it is absent or has another type. */
static bool extract_bool(json_t *object, const char *key, bool *out)
{
    const json_t *value = json_object_get(object, key);
    if (!json_is_boolean(value))
        return false;
    *out = json_is_true(value);
    (void)json_object_del(object, key);
    return true;
}

static lapse_result parse_begin(json_t *object, struct local_request *request, struct lapse_error *error)
{
    lapse_result result = extract_text(object, "grant", request->grant, sizeof request->grant, error);
    if (lapse_is_ok(result))
        result = extract_text(object, "description", request->description, sizeof request->description, error);
    if (lapse_is_ok(result) && !extract_bool(object, "end_processes", &request->end_processes))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "end_processes is required: true to terminate the session's processes on revocation or "
                            "expiry, otherwise false");
    return result;
}

static lapse_result parse_end(json_t *object, struct local_request *request, struct lapse_error *error)
{
    lapse_result result = extract_text(object, "session", request->session, sizeof request->session, error);
    (void)extract_bool(object, "left", &request->left);
    if (lapse_is_ok(result) && (request->session[0] == '\0' || json_object_size(object) > 0))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "session_end requires the field \"session\", and accepts only \"left\" in addition");
    return result;
}

static lapse_result parse_request(json_t *object, struct local_request *request, struct lapse_error *error)
{
    lapse_result result = extract_op(object, &request->op, error);
    if (lapse_is_ok(result) && request->op == LOCAL_SESSION_END)
        return parse_end(object, request, error);
    if (lapse_is_ok(result) && request->op == LOCAL_SESSION_BEGIN)
        result = parse_begin(object, request, error);
    return lapse_is_ok(result) ? http_check_from_json(object, &request->check, error) : result;
}

lapse_result local_request_parse(struct slice json, struct local_request *request, struct lapse_error *error)
{
    json_error_t where;
    struct local_request taken = {.op = LOCAL_CHECK};
    lapse_result result;
    json_t *object = json_loadb((const char *)json.data, json.len, JSON_REJECT_DUPLICATES, &where);
    if (json_is_object(object))
        result = parse_request(object, &taken, error);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the datagram is not a JSON object%s%.160s",
                            object == NULL ? ": " : "", object == NULL ? where.text : "");
    json_decref(object);
    if (lapse_is_ok(result))
        *request = taken;
    return result;
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Serializes and releases the object. Its strings are known to be valid UTF-8. */
static char *serialize_object(json_t *object)
{
    char *text = json_dumps(object, JSON_COMPACT);
    CHECK(text != NULL);
    json_decref(object);
    return text;
}

static json_t *pack_decision(const struct agent_response *response)
{
    json_t *object = http_respond_members(response);
    if (object != NULL)
        return object;
    /* The object could not be built, because the detail was truncated inside a UTF-8 character. Omit the detail. */
    return json_pack("{s:b,s:s}", "permit", 0, "reason", response->reason);
}

char *local_response_decision(const struct agent_response *response)
{
    return serialize_object(pack_decision(response));
}

char *local_response_begun(const struct agent_response *response, const char *session, bool has_cgroup)
{
    json_t *object = pack_decision(response);
    CHECK(json_object_set_new(object, "session", json_string(session)) == 0);
    CHECK(json_object_set_new(object, "cgroup", json_boolean(has_cgroup)) == 0);
    return serialize_object(object);
}

char *local_response_ended(void)
{
    return serialize_object(json_pack("{s:b}", "ended", 1));
}

char *local_response_error(const struct lapse_error *error)
{
    json_t *object = json_pack("{s:s,s:s}", "error", lapse_code_name(error->code), "message", error->message);
    return serialize_object(object != NULL ? object : json_pack("{s:s}", "error", lapse_code_name(error->code)));
}
