#include "proto/api/json_number.h"

#include "base/check.h"

/* Every number with this many digits fits into jansson's signed 64-bit integer. */
#define EXACT_DIGITS 18
/* An exponent saturates at this value, which exceeds the number of digits in any input. */
#define EXPONENT_MAX 1000000000

static bool consume_character(struct slice *text, const char *allowed)
{
    const bool is_found = text->len > 0 && text->data[0] != '\0' && strchr(allowed, text->data[0]) != NULL;
    if (is_found)
        *text = slice_skip(*text, 1);
    return is_found;
}

static struct slice consume_characters(struct slice *text, const char *allowed)
{
    const struct slice start = *text;
    while (consume_character(text, allowed)) {
    }
    return slice_of(start.data, start.len - text->len);
}

static bool consume_digits(struct slice *text, struct slice *digits)
{
    *digits = consume_characters(text, "0123456789");
    return digits->len > 0;
}

static bool consume_exponent(struct slice *text, int64_t *exponent)
{
    struct slice digits;
    const bool is_negative = !consume_character(text, "+") && consume_character(text, "-");
    if (!consume_digits(text, &digits))
        return false;
    for (size_t i = 0; i < digits.len && *exponent < EXPONENT_MAX; i++)
        *exponent = *exponent * 10 + (digits.data[i] - '0');
    *exponent = is_negative ? -*exponent : *exponent;
    return true;
}

bool json_number_parse(struct slice text, struct json_integer *integer)
{
    struct slice whole, fraction = {NULL, 0};
    int64_t exponent = 0;
    const bool has_minus = consume_character(&text, "-");
    if (!consume_digits(&text, &whole) || (consume_character(&text, ".") && !consume_digits(&text, &fraction)) ||
        (consume_character(&text, "eE") && !consume_exponent(&text, &exponent)) || text.len > 0)
        return false;
    const int64_t n_whole = (int64_t)whole.len, n_digits = n_whole + (int64_t)fraction.len, point = n_whole + exponent;
    uint64_t magnitude = 0;
    for (int64_t i = 0; i < n_digits || (i < point && magnitude != 0); i++) {
        const unsigned digit = (i >= n_digits ? '0' : i < n_whole ? whole.data[i] : fraction.data[i - n_whole]) - '0';
        if (i >= point ? digit != 0 : magnitude > (UINT64_MAX - digit) / 10)
            return false;
        magnitude = i < point ? magnitude * 10 + digit : magnitude;
    }
    *integer = (struct json_integer){has_minus && magnitude != 0, magnitude};
    return true;
}

/* Skips the rest of a string, including its closing quote. */
static void skip_string(struct slice *json)
{
    while (json->len > 0 && !consume_character(json, "\""))
        *json = slice_skip(*json, json->data[0] == '\\' && json->len > 1 ? 2 : 1);
}

/* A number with a leading zero stays unquoted, so that jansson rejects it. */
static bool needs_quotes(struct slice number)
{
    struct json_integer integer;
    struct slice rest = number, digits;
    (void)consume_character(&rest, "-");
    return consume_digits(&rest, &digits) && (digits.len == 1 || digits.data[0] != '0') &&
           (rest.len > 0 || digits.len > EXACT_DIGITS) && json_number_parse(number, &integer);
}

bool json_number_quote(struct slice json, struct buf *out)
{
    struct slice rest = json;
    buf_init(out, json.len * sizeof "\"" JSON_NUMBER_MARK "\"");
    while (rest.len > 0) {
        const struct slice number = consume_characters(&rest, "0123456789+-.eE");
        if (needs_quotes(number)) {
            CHECK(lapse_is_ok(buf_append(out, json.data, (size_t)(number.data - json.data))));
            CHECK(lapse_is_ok(
                buf_printf(out, "\"" JSON_NUMBER_MARK "%.*s\"", (int)number.len, (const char *)number.data)));
            json = rest;
        } else if (consume_character(&rest, "\"")) {
            skip_string(&rest);
        } else if (number.len == 0) {
            rest = slice_skip(rest, 1);
        }
    }
    if (out->len > 0)
        CHECK(lapse_is_ok(buf_append(out, json.data, json.len)));
    return out->len > 0;
}
