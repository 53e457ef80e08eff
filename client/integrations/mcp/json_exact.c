/* See json_exact.h. Before jansson parses the input, each number that it could change is replaced with "OFFSET.0",
 * where OFFSET is the number's position in the text. Every real number in the result is therefore a reference to the
 * text. */
#include "client/integrations/mcp/json_exact.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"

#define NUMBER_MARK 0xFF

static bool is_in(uint8_t c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

/* Returns the position of the first character from `at` on that is not in `set`. */
static size_t skip_set(struct slice text, size_t at, const char *set)
{
    while (at < text.len && is_in(text.data[at], set))
        at++;
    return at;
}

/* Returns the characters at `at` that could belong to a number. */
static struct slice token_at(struct slice text, size_t at)
{
    return slice_of(text.data + at, skip_set(text, at, "0123456789+-.eE") - at);
}

/* Advances `*at` past one or more digits. Returns false if there is none. */
static bool skip_digits(struct slice token, size_t *at)
{
    const size_t start = *at;
    *at = skip_set(token, start, "0123456789");
    return *at > start;
}

/* Returns true if `token` is a valid JSON number that jansson might not reproduce. */
static bool needs_original(struct slice token)
{
    const size_t first = token.data[0] == '-';
    size_t at = first;
    char digits[sizeof "-9223372036854775808"];
    if (!skip_digits(token, &at) || (token.data[first] == '0' && at > first + 1))
        return false;
    if (at == token.len) {
        errno = 0;
        return !slice_to_cstr(token, digits, sizeof digits) || (strtoll(digits, NULL, 10) == 0 && first > 0) ||
               errno == ERANGE;
    }
    if (token.data[at] == '.') {
        at++;
        if (!skip_digits(token, &at))
            return false;
    }
    if (at < token.len && is_in(token.data[at], "eE")) {
        at += 1 + (at + 1 < token.len && is_in(token.data[at + 1], "+-"));
        if (!skip_digits(token, &at))
            return false;
    }
    return at == token.len;
}

/* Writes `text` with references in place of numbers to `out`, which stays empty if no number needs one. */
static void replace_numbers(struct slice text, struct buf *out)
{
    size_t copied = 0;
    bool is_quoted = false;
    for (size_t at = 0; at < text.len; at++) {
        const uint8_t c = text.data[at];
        at += is_quoted && c == '\\';
        is_quoted ^= c == '"';
        if (is_quoted || (c != '-' && (c < '0' || c > '9')))
            continue;
        const struct slice token = token_at(text, at);
        if (needs_original(token)) {
            CHECK(lapse_is_ok(buf_append(out, text.data + copied, at - copied)) &&
                  lapse_is_ok(buf_printf(out, "%zu.0", at)));
            copied = at + token.len;
        }
        at += token.len - 1;
    }
    if (copied > 0)
        CHECK(lapse_is_ok(buf_append(out, text.data + copied, text.len - copied)));
}

/* Resolves the references below `value`. If `value` is itself a reference, returns the new value that replaces it. */
static json_t *restore_numbers(json_t *value, struct slice text)
{
    json_t *restored;
    for (size_t i = 0; i < json_array_size(value); i++)
        if ((restored = restore_numbers(json_array_get(value, i), text)) != NULL)
            CHECK(json_array_set_new(value, i, restored) == 0);
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at))
        if ((restored = restore_numbers(json_object_iter_value(at), text)) != NULL)
            CHECK(json_object_iter_set_new(value, at, restored) == 0);
    if (!json_is_real(value))
        return NULL;
    const struct slice token = token_at(text, (size_t)json_real_value(value));
    char *marked = mem_alloc(1 + token.len);
    marked[0] = (char)NUMBER_MARK;
    memcpy(marked + 1, token.data, token.len);
    restored = json_stringn_nocheck(marked, 1 + token.len);
    CHECK(restored != NULL);
    free(marked);
    return restored;
}

json_t *json_exact_parse(struct slice text, size_t flags, json_error_t *fault)
{
    struct buf replaced;
    CHECK((flags & (JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_DISABLE_EOF_CHECK)) == 0);
    /* A replaced number has at least two characters, and its reference has at most 22. */
    buf_init(&replaced, 11 * text.len + 32);
    replace_numbers(text, &replaced);
    const struct slice source = replaced.len > 0 ? buf_slice(&replaced) : text;
    json_t *json = json_loadb(source.len == 0 ? "" : (const char *)source.data, source.len, flags, fault);
    if (replaced.len > 0)
        (void)restore_numbers(json, text);
    buf_free(&replaced);
    return json;
}

/* Returns the original characters of a stored number, or NULL for any other value. */
static const char *original_of(const json_t *value)
{
    const char *string = json_string_value(value);
    return string != NULL && (uint8_t)string[0] == NUMBER_MARK ? string + 1 : NULL;
}

bool json_exact_is_string(const json_t *value)
{
    return json_is_string(value) && original_of(value) == NULL;
}

bool json_exact_equals(const json_t *value, json_int_t number)
{
    const char *original = original_of(value);
    return original != NULL ? strtod(original, NULL) == (double)number
                            : json_is_integer(value) && json_integer_value(value) == number;
}

static int append_output(const char *bytes, size_t len, void *out)
{
    return lapse_is_ok(buf_append(out, bytes, len)) ? 0 : -1;
}

static bool write_text(const char *text, struct buf *out)
{
    return append_output(text, strlen(text), out) == 0;
}

static bool write_object(json_t *object, struct buf *out)
{
    bool fits = write_text("{", out);
    const char *separator = "";
    for (void *at = json_object_iter(object); at != NULL && fits; at = json_object_iter_next(object, at)) {
        json_t *key = json_stringn_nocheck(json_object_iter_key(at), json_object_iter_key_len(at));
        fits = write_text(separator, out) && json_exact_write(key, out) && write_text(":", out) &&
               json_exact_write(json_object_iter_value(at), out);
        json_decref(key);
        separator = ",";
    }
    return fits && write_text("}", out);
}

static bool write_array(const json_t *array, struct buf *out)
{
    bool fits = write_text("[", out);
    for (size_t i = 0; i < json_array_size(array) && fits; i++)
        fits = write_text(i == 0 ? "" : ",", out) && json_exact_write(json_array_get(array, i), out);
    return fits && write_text("]", out);
}

bool json_exact_write(const json_t *value, struct buf *out)
{
    if (json_is_object(value))
        return write_object((json_t *)(uintptr_t)value, out);
    if (json_is_array(value))
        return write_array(value, out);
    if (original_of(value) != NULL)
        return write_text(original_of(value), out);
    return json_dump_callback(value, append_output, out, JSON_ENCODE_ANY) == 0;
}
