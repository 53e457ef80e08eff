/* A request's body becomes JSON. People write some of what is in it, and must not be able to make it unreadable. */
#include <stdlib.h>

#include "node/limits.h"
#include "node/identity/scim/scim_message.h"

/* Objects, lists and commas in a body. Each takes up to 300 bytes when it is parsed; a member of a group has three. */
#define SIGNS_MAX (LIMIT_SCIM_GROUP_BODY / 24)
/* A control character that JSON allows: no name may have it, and attributes that have it aren't kept. */
#define UNREADABLE 0x7F
#define ESCAPE_LEN 6

/* The number in \uXXXX; -1: something else is there. */
static long escape_at(const uint8_t *at, const uint8_t *end)
{
    char digits[5] = "";
    if (end - at < ESCAPE_LEN || at[0] != '\\' || at[1] != 'u')
        return -1;
    memcpy(digits, at + 2, 4);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtol(digits, NULL, 16) : -1;
}

/* Replaces the character of a string at `at`, if jansson would refuse it, and returns its length. */
static size_t mend(uint8_t *at, const uint8_t *end)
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
    json_error_t why = {0};
    size_t signs = 0;
    bool in_string = false;
    for (size_t i = 0; i < len; i += in_string && body[i] != '"' ? mend(body + i, body + len) : 1) {
        in_string ^= body[i] == '"';
        signs += !in_string && (body[i] == '{' || body[i] == '[' || body[i] == ',');
    }
    if (signs > SIGNS_MAX) {
        scim_fail(error, 413, NULL, "a body has at most %u values: send the members in several requests", SIGNS_MAX);
        return NULL;
    }
    json_t *json = len == 0 ? NULL : json_loadb((const char *)body, len, JSON_DECODE_INT_AS_REAL, &why);
    if (json_is_object(json))
        return json;
    json_decref(json);
    scim_fail(error, 400, "invalidSyntax", "the body is not a JSON object: look at byte %d", why.position);
    return NULL;
}
