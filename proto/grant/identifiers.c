/* Validates identifiers from external input. Each kind of identifier has one function, which all callers use.
 *
 * These checks run for every command, so ASCII is classified by a table. Only strings with other characters are decoded
 * as UTF-8. */
#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"

#include "base/text.h"
#include "proto/grant/network.h"

enum {
    IN_PRINCIPAL = 1,
    IN_RESOURCE = 2,
    IN_ACTION = 4,
    STARTS_ACTION = 8,
    IN_TEXT = 16,
};

#define GRAPH (IN_PRINCIPAL | IN_TEXT)
#define PATH (IN_PRINCIPAL | IN_RESOURCE | IN_TEXT)
#define WORD (PATH | IN_ACTION)

static const uint8_t classes[256] = {
    [' '] = IN_TEXT,
    ['!'] = GRAPH,
    ['"'] = IN_TEXT,
    ['#' ... '&'] = GRAPH,
    ['\''] = GRAPH,
    ['(' ... ')'] = GRAPH,
    ['*'] = IN_TEXT,
    ['+'] = PATH,
    [','] = GRAPH,
    ['-' ... '.'] = WORD,
    ['/'] = GRAPH,
    ['0' ... '9'] = WORD,
    [':'] = PATH,
    [';' ... '<'] = GRAPH,
    ['='] = PATH,
    ['>' ... '?'] = GRAPH,
    ['@' ... 'Z'] = PATH,
    ['['] = GRAPH,
    ['\\'] = IN_TEXT,
    [']' ... '^'] = GRAPH,
    ['_'] = WORD,
    ['`'] = IN_TEXT,
    ['a' ... 'z'] = WORD | STARTS_ACTION,
    ['{' ... '}'] = GRAPH,
    ['~'] = PATH,
};

static bool is_all_in_class(struct slice text, uint8_t class)
{
    uint8_t common = class;
    for (size_t i = 0; i < text.len; i++)
        common &= classes[text.data[i]];
    return common != 0;
}

/* Rejects hidden characters and every kind of space, so that different names always look different. */
static bool has_principal_characters(struct slice text)
{
    if (is_all_in_class(text, IN_PRINCIPAL))
        return true;
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < 128 && (classes[text.data[i]] & IN_PRINCIPAL) == 0)
            return false;
    return slice_is_text(text, false) && !text_has_hidden(text) && !text_has_space(text);
}

lapse_result length_validate(struct slice text, size_t max, const char *field, struct lapse_error *error)
{
    if (text.len > max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s has %zu bytes; shorten it to at most %zu", field, text.len,
                          max);
    return lapse_ok();
}

static lapse_result validate_required(struct slice text, size_t max, const char *field, struct lapse_error *error)
{
    if (text.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is missing", field);
    return length_validate(text, max, field, error);
}

lapse_result principal_validate(struct slice principal, const char *field, struct lapse_error *error)
{
    lapse_result result = validate_required(principal, LIMIT_PRINCIPAL, field, error);
    if (lapse_is_ok(result) && !has_principal_characters(principal))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "%s has a space, quote, backslash, asterisk or unprintable character, which is not "
                            "allowed; use a SPIFFE ID or kind:name",
                            field);
    return result;
}

lapse_result member_validate(struct slice member, struct lapse_error *error)
{
    if (member.len > 1 && pattern_is_prefix(member))
        member.len--;
    return principal_validate(member, "member", error);
}

/* Rejects a string that consists only of whitespace, so that it cannot pass as a reason. */
static lapse_result validate_not_blank(struct slice text, const char *field, struct lapse_error *error)
{
    if (text.len > 0 && text_is_blank(text))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s contains only whitespace; enter a value or omit the field",
                          field);
    return lapse_ok();
}

lapse_result text_validate(struct slice text, size_t max, const char *field, struct lapse_error *error)
{
    lapse_result result = length_validate(text, max, field, error);
    if (lapse_is_ok(result) && !is_all_in_class(text, IN_TEXT) && !slice_is_text(text, true))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not UTF-8 text without control characters", field);
    return lapse_is_ok(result) ? validate_not_blank(text, field, error) : result;
}

lapse_result printable_validate(struct slice text, size_t max, const char *field, struct lapse_error *error)
{
    lapse_result result = length_validate(text, max, field, error);
    if (lapse_is_ok(result) && !is_all_in_class(text, IN_TEXT) &&
        (!slice_is_text(text, false) || text_has_hidden(text)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "%s is not one line of UTF-8 text without invisible characters", field);
    return lapse_is_ok(result) ? validate_not_blank(text, field, error) : result;
}

bool resource_spell(struct slice text, char *out, size_t size, size_t *len)
{
    static const char digits[] = "0123456789ABCDEF";
    size_t n = *len;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool plain = c == '/' || (classes[c] & IN_RESOURCE) != 0;
        if (n + (plain ? 1 : 3) >= size)
            return false;
        out[n++] = plain ? (char)c : '%';
        if (!plain) {
            out[n++] = digits[c >> 4];
            out[n++] = digits[c & 15];
        }
    }
    out[n] = '\0';
    *len = n;
    return true;
}

/* Validates a segment with percent-encoded characters. The encoding must be canonical, and the decoded string must be
 * safe for every system that reads it. */
static bool is_valid_escaped_segment(struct slice segment)
{
    uint8_t bytes[LIMIT_PATH];
    char spelled[LIMIT_PATH + 1];
    size_t len = 0;
    struct slice text = text_unescape(segment, bytes);
    return resource_spell(text, spelled, sizeof spelled, &len) && slice_equal(slice_of(spelled, len), segment) &&
           memchr(bytes, '\\', text.len) == NULL && bytes[0] != ' ' && bytes[text.len - 1] != ' ' &&
           slice_is_text(text, false);
}

/* Validates a segment. It must not be empty, "." or "..", because these have a special meaning in the target
 * systems. */
static bool is_valid_segment(const uint8_t *start, size_t len)
{
    struct slice segment = slice_of(start, len);
    return len > 0 && !(len == 1 && start[0] == '.') && !(len == 2 && start[0] == '.' && start[1] == '.') &&
           (is_all_in_class(segment, IN_RESOURCE) || is_valid_escaped_segment(segment));
}

static bool is_valid_path(struct slice path)
{
    size_t end;
    for (; (end = slice_find(path, '/')) < path.len; path = slice_skip(path, end + 1))
        if (!is_valid_segment(path.data, end))
            return false;
    return is_valid_segment(path.data, path.len);
}

/* Returns the error for an invalid resource. If only its percent-encoding is wrong, the message shows the correct
 * form. */
static lapse_result refuse_resource(struct slice resource, bool pattern, struct lapse_error *error)
{
    uint8_t bytes[LIMIT_PATH];
    char spelled[LAPSE_ERROR_MESSAGE_SIZE / 2];
    size_t len = 0;
    bool subtree = pattern && resource.len > 2 && memcmp(resource.data + resource.len - 2, "/*", 2) == 0;
    struct slice path = slice_of(resource.data, resource.len - (subtree ? 2 : 0));
    if (path.len > 0 && memchr(path.data, '*', path.len) == NULL &&
        resource_spell(text_unescape(path, bytes), spelled, sizeof spelled, &len) &&
        is_valid_path(slice_of(spelled, len)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "resource contains characters that must be percent-encoded as in a URL; write %s%s", spelled,
                          subtree ? "/*" : "");
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "resource must be a path of segments separated by single slashes, without '.' or '..' segments; "
                      "percent-encode characters other than A-Z a-z 0-9 . _ : @ + = ~ - (a space is %%20)%s",
                      pattern ? "; it may end in /*" : "");
}

lapse_result resource_validate(struct slice resource, bool pattern, struct lapse_error *error)
{
    lapse_result result = validate_required(resource, pattern ? LIMIT_RESOURCE : LIMIT_PATH, "resource", error);
    if (!lapse_is_ok(result))
        return result;
    struct slice path = resource;
    if (pattern && pattern_is_prefix(path)) {
        if (path.len == 1)
            return lapse_ok();
        if (path.data[path.len - 2] == '/')
            path.len -= 2;
    }
    return path.len > 0 && is_valid_path(path) ? lapse_ok() : refuse_resource(resource, pattern, error);
}

lapse_result scope_validate(struct slice scope, struct lapse_error *error)
{
    struct slice pattern, last = {0};
    uint32_t n = 0;
    lapse_result result = length_validate(scope, LIMIT_SCOPE, "scope", error);
    if (lapse_is_ok(result) && scope.len > 0 && scope.data[scope.len - 1] == ' ')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "scope must not end in a space");
    while (lapse_is_ok(result) && scope_next(&scope, &pattern)) {
        if (++n > LIMIT_SCOPE_PATTERNS)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "scope has more than %d patterns; combine some of them with /*", LIMIT_SCOPE_PATTERNS);
        if (n > 1 && slice_compare(last, pattern) >= 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "scope must be sorted and must not contain duplicate patterns");
        result = resource_validate(pattern, true, error);
        last = pattern;
    }
    return result;
}

static lapse_result validate_simple_name(struct slice word, size_t max, const char *field, struct lapse_error *error)
{
    lapse_result result = validate_required(word, max, field, error);
    bool is_valid = lapse_is_ok(result) && is_all_in_class(word, IN_RESOURCE);
    for (size_t i = 0; is_valid && i < word.len; i++)
        is_valid = memchr(":@+=~", word.data[i], 5) == NULL;
    if (lapse_is_ok(result) && !is_valid)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s may contain only A-Z a-z 0-9 . _ -", field);
    return result;
}

lapse_result object_name_validate(struct slice name, const char *field, struct lapse_error *error)
{
    return validate_simple_name(name, LIMIT_POLICY, field, error);
}

lapse_result point_id_validate(struct slice id, struct lapse_error *error)
{
    return validate_simple_name(id, LIMIT_POINT_ID, "point ID", error);
}

lapse_result point_address_validate(struct slice address, struct lapse_error *error)
{
    lapse_result result = length_validate(address, LIMIT_POINT_ADDRESS, "address", error);
    for (size_t i = 0; i < address.len && lapse_is_ok(result); i++)
        if (address.data[i] <= ' ' || address.data[i] > '~')
            result =
                lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                           "address contains whitespace or a non-ASCII character; use the form postgresql://HOST:PORT");
    return result;
}

lapse_result action_validate(struct slice action, struct lapse_error *error)
{
    lapse_result result = validate_required(action, LIMIT_ACTION, "action", error);
    if (lapse_is_ok(result) &&
        (!is_all_in_class(action, IN_ACTION) || !is_all_in_class(slice_of(action.data, 1), STARTS_ACTION)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "action must be a lower-case word that starts with a-z and contains only a-z 0-9 . _ -");
    return result;
}

lapse_result network_validate(struct slice cidr, struct lapse_error *error)
{
    struct network network;
    const char *reason = NULL;
    lapse_result result = validate_required(cidr, LIMIT_NETWORK, "network", error);
    if (lapse_is_ok(result) && !network_parse_strict(cidr, &network, &reason))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "network is not in CIDR notation: %s", reason);
    return result;
}
