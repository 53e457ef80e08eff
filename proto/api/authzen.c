#include "proto/api/authzen.h"

#include <jansson.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "proto/grant/network.h"

#define ECHO_MAX 128

/* Functions that read the members of a JSON object. They need not check for \u0000 in strings, because jansson has
 * already rejected it. */

static lapse_result read_object(const json_t *from, const char *key, const json_t **object, struct lapse_error *error)
{
    *object = json_object_get(from, key);
    if (json_is_object(*object))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, *object == NULL ? "%s is missing" : "%s must be an object", key);
}

static lapse_result read_string(const json_t *from, const char *path, const char *key, bool required, char *out,
                                size_t size, struct lapse_error *error)
{
    const json_t *value = json_object_get(from, key);
    if (value == NULL && !required)
        return lapse_ok();
    if (json_is_string(value) && (!required || json_string_length(value) > 0) &&
        slice_to_cstr(slice_str(json_string_value(value)), out, size))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      value == NULL ? "%s.%s is missing" : "%s.%s must be a string of %d to %zu bytes", path, key,
                      required, size - 1);
}

/* --- Subject, resource and action --------------------------------------------------------------------------------- */

static lapse_result read_token(const char *path, const char *text, struct authzen_request *request,
                               struct lapse_error *error)
{
    if (!token_hash(slice_str(text), request->token_sha256))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s is not a bearer token: expected " TOKEN_PREFIX " followed by 43 characters", path);
    request->has_token = true;
    return lapse_ok();
}

static lapse_result read_subject(const json_t *root, struct authzen_request *request, struct lapse_error *error)
{
    const json_t *subject = NULL;
    char type[LIMIT_SUBJECT + 1] = "", id[LIMIT_SUBJECT + 1] = "";
    lapse_result result = read_object(root, "subject", &subject, error);
    if (lapse_is_ok(result))
        result = read_string(subject, "subject", "type", true, type, sizeof type, error);
    if (lapse_is_ok(result))
        result = read_string(subject, "subject", "id", true, id, sizeof id, error);
    if (!lapse_is_ok(result))
        return result;
    if (strcmp(type, "token") == 0)
        return read_token("subject.id", id, request, error);
    size_t len = strlen(type);
    bool whole = slice_starts_with(slice_str(id), slice_str("spiffe://")) ||
                 (slice_starts_with(slice_str(id), slice_str(type)) && id[len] == ':');
    int written = whole ? snprintf(request->subject, sizeof request->subject, "%s", id)
                        : snprintf(request->subject, sizeof request->subject, "%s:%s", type, id);
    if (written < 0 || (size_t)written >= sizeof request->subject)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "subject: type and id together are longer than %d bytes",
                          LIMIT_SUBJECT);
    return lapse_ok();
}

static lapse_result read_resource(const json_t *root, struct authzen_request *request, struct lapse_error *error)
{
    const json_t *resource = NULL;
    char type[LIMIT_RESOURCE + 1];
    lapse_result result = read_object(root, "resource", &resource, error);
    if (lapse_is_ok(result))
        result = read_string(resource, "resource", "type", true, type, sizeof type, error);
    if (lapse_is_ok(result))
        result = read_string(resource, "resource", "id", true, request->resource, sizeof request->resource, error);
    return result;
}

static lapse_result read_action(const json_t *root, struct authzen_request *request, struct lapse_error *error)
{
    const json_t *action = NULL;
    lapse_result result = read_object(root, "action", &action, error);
    if (lapse_is_ok(result))
        result = read_string(action, "action", "name", true, request->action, sizeof request->action, error);
    return result;
}

/* --- Context ------------------------------------------------------------------------------------------------------ */

static lapse_result read_certificate(const json_t *context, struct authzen_request *request, struct lapse_error *error)
{
    char text[65] = "";
    lapse_result result = read_string(context, "context", "certificate_sha256", false, text, sizeof text, error);
    if (!lapse_is_ok(result) || *text == '\0')
        return result;
    bool ok = strlen(text) == 64;
    for (size_t i = 0; i < 32 && ok; i++) {
        int high = hex_digit_value((uint8_t)text[2 * i]), low = hex_digit_value((uint8_t)text[2 * i + 1]);
        ok = high >= 0 && low >= 0;
        request->certificate_sha256[i] = (uint8_t)(ok ? high << 4 | low : 0);
    }
    if (!ok)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "context.certificate_sha256 must be 64 hexadecimal digits");
    request->has_certificate = true;
    return result;
}

static lapse_result read_address(const json_t *context, struct authzen_request *request, struct lapse_error *error)
{
    struct network parsed;
    lapse_result result =
        read_string(context, "context", "address", false, request->address, sizeof request->address, error);
    if (lapse_is_ok(result) && request->address[0] != '\0' && !address_parse(slice_str(request->address), &parsed))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "context.address must be an IP address");
    return result;
}

static lapse_result read_context_token(const json_t *context, struct authzen_request *request,
                                       struct lapse_error *error)
{
    char text[TOKEN_LENGTH + 1] = "";
    const json_t *value = json_object_get(context, "token");
    if (value == NULL)
        return lapse_ok();
    if (request->has_token)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "context.token must be omitted if the subject is a token");
    if (json_is_string(value))
        (void)slice_to_cstr(slice_str(json_string_value(value)), text, sizeof text);
    return read_token("context.token", text, request, error);
}

static lapse_result read_context(const json_t *root, struct authzen_request *request, struct lapse_error *error)
{
    const json_t *context = json_object_get(root, "context");
    if (context == NULL)
        return lapse_ok();
    if (!json_is_object(context))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "context must be an object");
    lapse_result result =
        read_string(context, "context", "spiffe_id", false, request->spiffe_id, sizeof request->spiffe_id, error);
    if (lapse_is_ok(result))
        result = read_certificate(context, request, error);
    if (lapse_is_ok(result))
        result = read_address(context, request, error);
    return lapse_is_ok(result) ? read_context_token(context, request, error) : result;
}

/* --- The whole request -------------------------------------------------------------------------------------------- */

static lapse_result read_request(const json_t *root, struct authzen_request *request, struct lapse_error *error)
{
    lapse_result result = read_subject(root, request, error);
    if (lapse_is_ok(result))
        result = read_resource(root, request, error);
    if (lapse_is_ok(result))
        result = read_action(root, request, error);
    return lapse_is_ok(result) ? read_context(root, request, error) : result;
}

lapse_result authzen_parse(struct slice json, struct authzen_request *request, struct lapse_error *error)
{
    json_error_t where;
    lapse_result result;
    struct authzen_request parsed = {.has_token = false};
    json_t *root = json_loadb((const char *)json.data, json.len, JSON_REJECT_DUPLICATES, &where);
    if (json_is_object(root))
        result = read_request(root, &parsed, error);
    else if (root != NULL)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the body is valid JSON, but not a JSON object");
    else /* Omit jansson's message, because it may quote a token from the body. */
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the body is not a JSON object: line %d, column %d",
                            where.line, where.column);
    json_decref(root);
    if (lapse_is_ok(result))
        *request = parsed;
    return result;
}

static void put_text(json_t *object, const char *key, const char *text)
{
    json_t *value = text == NULL || *text == '\0' ? NULL : json_string(text);
    if (value != NULL)
        CHECK(json_object_set_new(object, key, value) == 0);
}

char *authzen_render(const struct authzen_response *response)
{
    json_t *context = json_object(), *root = json_object();
    CHECK(context != NULL && root != NULL);
    put_text(context, "reason", response->reason);
    put_text(context, "detail", response->detail);
    put_text(context, "grant", response->grant);
    put_text(context, "subject", response->subject);
    CHECK(json_object_set_new(context, "revision", json_integer((json_int_t)response->revision)) == 0);
    if (response->decision)
        CHECK(json_object_set_new(context, "valid_for_ms", json_integer(response->valid_for_ms)) == 0);
    CHECK(json_object_set_new(root, "decision", json_boolean(response->decision)) == 0);
    CHECK(json_object_set_new(root, "context", context) == 0);
    char *text = json_dumps(root, JSON_COMPACT);
    CHECK(text != NULL);
    json_decref(root);
    return text;
}

bool authzen_is_json(const char *content_type)
{
    static const char json[] = "application/json";
    if (content_type == NULL || strncasecmp(content_type, json, sizeof json - 1) != 0)
        return false;
    char next = content_type[sizeof json - 1];
    return next == '\0' || next == ';' || next == ' ';
}

bool authzen_may_echo(const char *request_id)
{
    size_t len = strlen(request_id);
    for (size_t i = 0; i < len; i++)
        if (request_id[i] <= ' ' || request_id[i] > '~')
            return false;
    return len > 0 && len <= ECHO_MAX;
}
