#include "client/integrations/mcp/message.h"

#include <stdarg.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "client/integrations/mcp/limits.h"

#define META_VERSION "io.modelcontextprotocol/protocolVersion"
/* Upper bound of jansson's memory for one value or key. */
#define VALUE_BYTES 128

static const char *const versions[] = {MCP_VERSION_NEW, MCP_VERSION_OLD, "2025-06-18",
                                       "2025-03-26",    "2024-11-05",    "2024-10-07"};

/* Unlisted methods are refused. That includes tasks/..., whose work continues without a call, and resources/subscribe,
 * which would report changes after access is lost. */
static const struct method {
    const char *name;
    enum mcp_form form;
    enum mcp_treatment treatment;
    const char *members; /* MCP_GUARDED: the members that its params may have */
} methods[] = {
    {"tools/call", MCP_REQUEST, MCP_GUARDED, " name arguments inputResponses requestState _meta "},
    {"prompts/get", MCP_REQUEST, MCP_GUARDED, " name arguments inputResponses requestState _meta "},
    {"resources/read", MCP_REQUEST, MCP_GUARDED, " uri inputResponses requestState _meta "},
    {"completion/complete", MCP_REQUEST, MCP_GUARDED, " ref argument context _meta "},
    {"tools/list", MCP_REQUEST, MCP_LIST, NULL},
    {"prompts/list", MCP_REQUEST, MCP_LIST, NULL},
    {"resources/list", MCP_REQUEST, MCP_LIST, NULL},
    {"resources/templates/list", MCP_REQUEST, MCP_LIST, NULL},
    {"initialize", MCP_REQUEST, MCP_HANDSHAKE, NULL},
    {"server/discover", MCP_REQUEST, MCP_HANDSHAKE, NULL},
    {"subscriptions/listen", MCP_REQUEST, MCP_LISTEN, NULL},
    {"ping", MCP_REQUEST, MCP_HARMLESS, NULL},
    {"logging/setLevel", MCP_REQUEST, MCP_HARMLESS, NULL},
    {"notifications/initialized", MCP_NOTIFICATION, MCP_HARMLESS, NULL},
    {"notifications/cancelled", MCP_NOTIFICATION, MCP_CANCEL, NULL},
};

const char *mcp_version_find(const char *version)
{
    for (size_t i = 0; version != NULL && i < ARRAY_LEN(versions); i++)
        if (strcmp(versions[i], version) == 0)
            return versions[i];
    return NULL;
}

void mcp_capabilities_trim(json_t *capabilities)
{
    /* Servers treat a client's roots as the directories that they may use, so an AI agent could widen them to "/". */
    (void)json_object_del(capabilities, "roots");
    (void)json_object_del(capabilities, "tasks");
    (void)json_object_del(json_object_get(capabilities, "extensions"), "io.modelcontextprotocol/tasks");
    (void)json_object_del(json_object_get(capabilities, "resources"), "subscribe");
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Replaces invalid UTF-8, because a message may have been truncated or may quote a peer. */
static json_t *string_of(const char *text)
{
    char *copy = mem_strdup(text);
    uint8_t *at = (uint8_t *)copy, *end = at + strlen(copy);
    while (at < end) {
        uint32_t code;
        size_t len = utf8_decode(at, end, &code);
        if (len == 0)
            *at++ = '?';
        at += len;
    }
    json_t *string = json_string(copy);
    free(copy);
    return string;
}

json_t *mcp_error_new(json_t *id, enum mcp_error_code code, const char *format, ...)
{
    char text[2048];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    json_t *response = json_pack("{s:s, s:O?, s:{s:i, s:o}}", "jsonrpc", "2.0", "id", id, "error", "code", (int)code,
                                 "message", string_of(text));
    CHECK(response != NULL);
    return response;
}

json_t *mcp_tool_error_new(json_t *id, const char *text)
{
    json_t *response =
        json_pack("{s:s, s:O?, s:{s:s, s:b, s:[{s:s, s:o}]}}", "jsonrpc", "2.0", "id", id, "result", "resultType",
                  "complete", "isError", 1, "content", "type", "text", "text", string_of(text));
    CHECK(response != NULL);
    return response;
}

/* --- Messages from an AI agent ------------------------------------------------------------------------------------ */

/* Returns NULL unless `value` is a string of at most `max` bytes without control characters. A NUL would truncate
 * it. */
static const char *plain_string(const json_t *value, size_t max)
{
    const struct slice text = slice_of(json_string_value(value), json_string_length(value));
    return json_is_string(value) && text.len <= max && slice_is_text(text, false) ? json_string_value(value) : NULL;
}

/* Returns the first key that is not in `members`, or NULL. Some servers match keys case-insensitively, so "Name" next
 * to "name" could run a different tool than the one that was checked. */
static const char *foreign_member(json_t *object, const char *members)
{
    const char *key;
    json_t *value;
    json_object_foreach (object, key, value) {
        char word[32];
        if (strchr(key, ' ') != NULL || snprintf(word, sizeof word, " %s ", key) >= (int)sizeof word ||
            strstr(members, word) == NULL)
            return key;
    }
    return NULL;
}

static json_t *parse_name(struct mcp_message *message, const struct method *method)
{
    json_t *named = message->params, *arguments = json_object_get(named, "arguments");
    const char *foreign = foreign_member(named, method->members);
    bool by_uri = strcmp(method->name, "resources/read") == 0;
    if (foreign == NULL && strcmp(method->name, "completion/complete") == 0) {
        named = json_object_get(named, "ref");
        const char *type = plain_string(json_object_get(named, "type"), LIMIT_MCP_ID);
        by_uri = type != NULL && strcmp(type, "ref/resource") == 0;
        if (!by_uri && (type == NULL || strcmp(type, "ref/prompt") != 0))
            return mcp_error_new(message->id, MCP_INVALID_PARAMS, "ref.type must be ref/prompt or ref/resource");
        foreign = foreign_member(named, by_uri ? " type uri " : " type name title ");
    }
    /* From MCP_VERSION_NEW on, a client could send roots in inputResponses, even if the server did not request them.
     * See mcp_capabilities_trim. */
    json_t *is_response = json_object_get(message->params, "inputResponses");
    for (void *at = json_object_iter(is_response); at != NULL && foreign == NULL;
         at = json_object_iter_next(is_response, at))
        foreign = foreign_member(json_object_iter_value(at), " action content role model stopReason _meta ");
    if (foreign != NULL)
        return mcp_error_new(message->id, MCP_INVALID_PARAMS,
                             "the gateway does not forward \"%.64s\" in the params of %s; remove it", foreign,
                             method->name);
    if ((arguments != NULL && !json_is_object(arguments)) || json_is_array(is_response))
        return mcp_error_new(message->id, MCP_INVALID_PARAMS, "arguments and inputResponses must be objects");
    message->name = plain_string(json_object_get(named, by_uri ? "uri" : "name"), LIMIT_MCP_NAME);
    if (message->name == NULL)
        return mcp_error_new(message->id, MCP_INVALID_PARAMS,
                             "%s must be a string of at most %u bytes, without control characters",
                             by_uri ? "uri" : "name", LIMIT_MCP_NAME);
    return NULL;
}

static json_t *parse_version(struct mcp_message *message)
{
    json_t *meta = json_object_get(message->params, "_meta"), *claimed = json_object_get(meta, META_VERSION);
    if (meta != NULL && !json_is_object(meta))
        return mcp_error_new(message->id, MCP_INVALID_PARAMS, "_meta must be an object");
    if (claimed == NULL)
        return NULL;
    const char *version = plain_string(claimed, LIMIT_MCP_ID);
    if (version != NULL && strcmp(version, MCP_VERSION_NEW) == 0) {
        message->version = version;
        return NULL;
    }
    json_t *refusal = mcp_error_new(message->id, MCP_UNSUPPORTED_VERSION,
                                    "unsupported protocol version: use " MCP_VERSION_NEW ", or begin with initialize");
    CHECK(json_object_set_new(json_object_get(refusal, "error"), "data",
                              json_pack("{s:[s], s:s}", "supported", MCP_VERSION_NEW, "requested",
                                        version == NULL ? "" : version)) == 0);
    return refusal;
}

static json_t *classify_message(struct mcp_message *message)
{
    json_t *json = message->json, *id = json_object_get(json, "id");
    if (!json_is_object(json))
        return mcp_error_new(NULL, MCP_INVALID_REQUEST, "%s",
                             json_is_array(json) ? "batches are not supported; send one message at a time"
                                                 : "a message must be a JSON object");
    if (id != NULL && !json_is_integer(id) && plain_string(id, LIMIT_MCP_ID) == NULL)
        return mcp_error_new(NULL, MCP_INVALID_REQUEST, "id must be an integer, or a string of at most %u bytes",
                             LIMIT_MCP_ID);
    message->id = id;
    const char *protocol = plain_string(json_object_get(json, "jsonrpc"), LIMIT_MCP_ID);
    if (protocol == NULL || strcmp(protocol, "2.0") != 0)
        return mcp_error_new(id, MCP_INVALID_REQUEST, "jsonrpc must be \"2.0\"");
    bool is_response = json_object_get(json, "method") == NULL;
    const char *foreign =
        foreign_member(json, is_response ? " jsonrpc id result error " : " jsonrpc id method params ");
    if (foreign != NULL)
        return mcp_error_new(id, MCP_INVALID_REQUEST, "the field \"%.64s\" is not allowed in this message", foreign);
    if (is_response) {
        message->form = MCP_RESPONSE;
        if (id == NULL || json_object_size(json) != 3)
            return mcp_error_new(id, MCP_INVALID_REQUEST,
                                 "a message needs a method, or an id with a result or an error");
        return NULL;
    }
    message->form = id == NULL ? MCP_NOTIFICATION : MCP_REQUEST;
    message->method = plain_string(json_object_get(json, "method"), LIMIT_MCP_ID);
    message->params = json_object_get(json, "params");
    if (message->method == NULL || (message->params != NULL && !json_is_object(message->params)))
        return mcp_error_new(id, MCP_INVALID_REQUEST, "method must be a string, and params an object");
    json_t *refusal = parse_version(message);
    for (size_t i = 0; i < ARRAY_LEN(methods) && refusal == NULL; i++) {
        if (methods[i].form != message->form || strcmp(methods[i].name, message->method) != 0)
            continue;
        message->treatment = methods[i].treatment;
        return message->treatment == MCP_GUARDED ? parse_name(message, &methods[i]) : NULL;
    }
    return refusal;
}

size_t mcp_message_count_values(struct slice text)
{
    size_t values = 1;
    bool quoted = false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        i += quoted && c == '\\';
        quoted ^= c == '"';
        values += !quoted && (c == ',' || c == ':' || c == '[' || c == '{');
    }
    return values;
}

json_t *mcp_message_parse(struct slice text, struct mcp_message *message)
{
    json_error_t fault;
    /* Estimate the memory use before parsing, because four megabytes of "[]," would need forty times their size. */
    struct mcp_message parsed = {.weight = text.len + mcp_message_count_values(text) * VALUE_BYTES};
    if (text.len > LIMIT_MCP_REQUEST_BYTES || parsed.weight > LIMIT_MCP_AGENT_BYTES / 2)
        return mcp_error_new(NULL, MCP_INVALID_REQUEST, "the message is too long, or has too many values");
    parsed.json = json_exact_parse(text, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &fault);
    if (parsed.json == NULL)
        return mcp_error_new(NULL, MCP_PARSE_ERROR, "invalid JSON: %s", fault.text);
    json_t *refusal = classify_message(&parsed);
    if (refusal == NULL)
        *message = parsed;
    else
        json_decref(parsed.json);
    return refusal;
}

void mcp_message_free(struct mcp_message *message)
{
    json_decref(message->json);
    json_decref(message->headers);
    *message = (struct mcp_message){0};
}

/* --- Messages from a server --------------------------------------------------------------------------------------- */

/* Returns true if \uD800 to \uDBFF (`high`), or \uDC00 to \uDFFF, starts here. */
static bool is_surrogate(const char *at, bool high)
{
    return strncasecmp(at, "\\ud", 3) == 0 && at[3] != '\0' && strchr(high ? "89abAB" : "cdefCDEF", at[3]) != NULL &&
           strnlen(at, 6) == 6;
}

json_t *mcp_message_read(struct slice text)
{
    json_t *json = json_exact_parse(text, JSON_ALLOW_NUL, NULL);
    if (json == NULL) {
        /* Other parsers accept lone surrogates, which a JavaScript server emits when it truncates inside an emoji. */
        char *copy = mem_alloc(text.len + 1);
        CHECK(slice_to_cstr(text, copy, text.len + 1));
        for (char *at = copy; (at = strchr(at, '\\')) != NULL && at[1] != '\0'; at += 2) {
            if (is_surrogate(at, true) && is_surrogate(at + 6, false))
                at += 6;
            else if (is_surrogate(at, true) || is_surrogate(at, false))
                memcpy(at + 2, "fffd", 4);
        }
        json = json_exact_parse(slice_of(copy, text.len), JSON_ALLOW_NUL, NULL);
        free(copy);
    }
    if (json_is_object(json))
        return json;
    json_decref(json);
    return NULL;
}
