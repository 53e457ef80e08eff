/* Parses a request's body as JSON. Users control some of its strings, and must not be able to make it unparsable. */
#include <stdlib.h>

#include "node/limits.h"
#include "node/identity/scim/scim_message.h"

/* Maximum number of objects, lists and commas in a body. Each of these takes up to 300 bytes of memory when parsed, and
 * one group member accounts for three. */
#define DELIMITERS_MAX (LIMIT_SCIM_GROUP_BODY / 24)
/* The replacement for a character that cannot be parsed. It is a control character that JSON allows. No name may
 * contain it, and attributes that contain it are not stored. */
#define UNREADABLE 0x7F
#define ESCAPE_LEN 6

/* Returns the number in a \uXXXX escape at `at`, or -1 if there is none. */
static long escape_at(const uint8_t *at, const uint8_t *end)
{
    char digits[5] = "";
    if (end - at < ESCAPE_LEN || at[0] != '\\' || at[1] != 'u')
        return -1;
    memcpy(digits, at + 2, 4);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtol(digits, NULL, 16) : -1;
}

/* Replaces the string's character at `at` if jansson would reject it, and returns its length. */
static size_t fix_character(uint8_t *at, const uint8_t *end)
{
    uint32_t code = 0;
    if (*at != '\\') {
        size_t len = utf8_decode(at, end, &code);
        if (len > 0 && code >= ' ')
            return len;
        *at = UNREADABLE;
        return 1;
    }
    long unit = escape_at(at, end);
    if (unit < 0)
        return end - at > 1 ? 2 : 1;
    if ((unit & ~0x3FFL) == 0xD800 && (escape_at(at + ESCAPE_LEN, end) & ~0x3FFL) == 0xDC00)
        return 2 * ESCAPE_LEN;
    if (unit == 0 || (unit & ~0x7FFL) == 0xD800)
        memcpy(at, "\\u007f", ESCAPE_LEN);
    return ESCAPE_LEN;
}

json_t *scim_body_parse(uint8_t *body, size_t len, struct scim_error *error)
{
    json_error_t cause = {0};
    size_t delimiters = 0;
    bool in_string = false;
    for (size_t i = 0; i < len; i += in_string && body[i] != '"' ? fix_character(body + i, body + len) : 1) {
        in_string ^= body[i] == '"';
        delimiters += !in_string && (body[i] == '{' || body[i] == '[' || body[i] == ',');
    }
    if (delimiters > DELIMITERS_MAX) {
        scim_fail(error, 413, NULL,
                  "the request body has more than %u values: split the members across several requests",
                  DELIMITERS_MAX);
        return NULL;
    }
    json_t *json = len == 0 ? NULL : json_loadb((const char *)body, len, JSON_DECODE_INT_AS_REAL, &cause);
    if (json_is_object(json))
        return json;
    json_decref(json);
    scim_fail(error, 400, "invalidSyntax", "the request body is not a JSON object: error at byte %d", cause.position);
    return NULL;
}
