#include "base/text.h"

#include <stdio.h>

#include "base/check.h"

struct range {
    uint32_t first, last;
};

static bool is_in_ranges(const struct range *ranges, size_t n, uint32_t code)
{
    for (size_t i = 0; i < n && ranges[i].first <= code; i++)
        if (code <= ranges[i].last)
            return true;
    return false;
}

/* Covers Unicode's Cc, Bidi_Control and Default_Ignorable_Code_Point, line separators and tags. The two variation
 * selectors that only choose between emoji and text presentation are excluded. */
bool text_is_hidden(uint32_t code)
{
    static const struct range hidden[] = {
        {0x0000, 0x001F}, {0x007F, 0x009F},   {0x00AD, 0x00AD},   {0x034F, 0x034F},   {0x061C, 0x061C},
        {0x115F, 0x1160}, {0x17B4, 0x17B5},   {0x180B, 0x180F},   {0x200B, 0x200F},   {0x2028, 0x202E},
        {0x2060, 0x206F}, {0x3164, 0x3164},   {0xFE00, 0xFE0D},   {0xFEFF, 0xFEFF},   {0xFFA0, 0xFFA0},
        {0xFFF0, 0xFFFB}, {0x1BCA0, 0x1BCA3}, {0x1D173, 0x1D17A}, {0xE0000, 0xE0FFF},
    };
    return is_in_ranges(hidden, ARRAY_LEN(hidden), code);
}

bool text_is_space(uint32_t code)
{
    static const struct range spaces[] = {
        {0x0009, 0x000D}, {0x0020, 0x0020}, {0x0085, 0x0085}, {0x00A0, 0x00A0}, {0x1680, 0x1680}, {0x2000, 0x200A},
        {0x2028, 0x2029}, {0x202F, 0x202F}, {0x205F, 0x205F}, {0x2800, 0x2800}, /* The blank Braille pattern. */
        {0x3000, 0x3000},
    };
    return is_in_ranges(spaces, ARRAY_LEN(spaces), code);
}

/* Consumes the first character of `text` and returns its code point, or UINT32_MAX for a byte that is not valid
 * UTF-8. */
static uint32_t consume_character(struct slice *text)
{
    uint32_t code = 0;
    size_t len = utf8_decode(text->data, text->data + text->len, &code);
    *text = slice_of(text->data + (len == 0 ? 1 : len), text->len - (len == 0 ? 1 : len));
    return len == 0 ? UINT32_MAX : code;
}

static bool contains_any(struct slice text, bool (*matches)(uint32_t code))
{
    while (text.len > 0)
        if (matches(consume_character(&text)))
            return true;
    return false;
}

size_t text_plain_length(struct slice text)
{
    size_t len = 0;
    while (len < text.len && text.data[len] >= ' ' && text.data[len] <= '~')
        len++;
    return len;
}

bool text_has_hidden(struct slice text)
{
    for (;;) {
        size_t plain = text_plain_length(text);
        if (plain == text.len)
            return false;
        text = slice_of(text.data + plain, text.len - plain);
        if (text_is_hidden(consume_character(&text)))
            return true;
    }
}

bool text_has_space(struct slice text)
{
    return contains_any(text, text_is_space);
}

static bool is_latin(uint32_t code)
{
    return (code >= 'a' && code <= 'z') || (code >= 'A' && code <= 'Z');
}

/* Returns true for scripts with letters that resemble Latin ones: phonetic letters, Greek, Cyrillic, Armenian, Cherokee
 * and Lisu. */
static bool is_like_latin(uint32_t code)
{
    static const struct range like[] = {{0x0250, 0x02AF}, {0x0370, 0x058F}, {0x13A0, 0x13FF},
                                        {0x1C80, 0x1D7F}, {0x1F00, 0x1FFF}, {0x2DE0, 0x2DFF},
                                        {0xA4D0, 0xA4FF}, {0xA640, 0xA69F}, {0xAB30, 0xABBF}};
    return is_in_ranges(like, ARRAY_LEN(like), code);
}

/* Returns true for variation selectors and for stylized letters such as the full-width ｄ. */
static bool is_stylized(uint32_t code)
{
    static const struct range shapes[] = {
        {0x2100, 0x218F}, {0x24B6, 0x24E9}, {0xFE0E, 0xFE0F}, {0xFF00, 0xFF5E}, {0x1D400, 0x1D7FF}};
    return is_in_ranges(shapes, ARRAY_LEN(shapes), code);
}

bool text_imitates(struct slice text)
{
    bool latin = false, other = false;
    while (text.len > 0) {
        uint32_t code = consume_character(&text);
        bool inside = code >= 0x80 || is_latin(code) || (code >= '0' && code <= '9');
        latin = inside && (latin || is_latin(code));
        other = inside && (other || is_like_latin(code));
        if (is_stylized(code) || (latin && other))
            return true;
    }
    return false;
}

static bool is_visible(uint32_t code)
{
    return !text_is_space(code) && !text_is_hidden(code) && code != 0xFE0E && code != 0xFE0F;
}

bool text_is_blank(struct slice text)
{
    return !contains_any(text, is_visible);
}

uint32_t text_length(struct slice text)
{
    uint32_t n = 0;
    bool space = false;
    while (text.len > 0) {
        uint32_t code = consume_character(&text);
        if (is_visible(code)) {
            n += 1 + (space && n > 0);
            space = false;
        } else if (text_is_space(code)) {
            space = true;
        }
    }
    return n;
}

uint32_t text_escape_next(struct slice *text, char escaped[TEXT_ESCAPED_SIZE])
{
    const uint8_t *at = text->data;
    uint32_t code = consume_character(text);
    if (code == UINT32_MAX)
        (void)snprintf(escaped, TEXT_ESCAPED_SIZE, "<0x%02X>", *at);
    else if (text_is_hidden(code))
        (void)snprintf(escaped, TEXT_ESCAPED_SIZE, "<U+%04X>", (unsigned)(code & 0x1FFFFF));
    else
        CHECK(slice_to_cstr(slice_of(at, (size_t)(text->data - at)), escaped, TEXT_ESCAPED_SIZE));
    return code;
}

char *text_escape(struct slice text, char *out, size_t size)
{
    size_t len = 0;
    *out = '\0';
    while (text.len > 0) {
        char escaped[TEXT_ESCAPED_SIZE];
        const uint32_t code = text_escape_next(&text, escaped);
        const char *shown = code == '\n' ? "\\n" : code == '\t' ? "\\t" : escaped;
        if (len + strlen(shown) >= size)
            break;
        len = (size_t)(stpcpy(out + len, shown) - out);
    }
    return out;
}

lapse_result text_escape_json(struct slice json, struct buf *out)
{
    lapse_result result = lapse_ok();
    while (json.len > 0 && lapse_is_ok(result)) {
        const struct slice start = json;
        json = slice_skip(json, text_plain_length(json));
        const uint32_t code = json.len < start.len ? ' ' : consume_character(&json);
        if (!text_is_hidden(code))
            result = buf_append(out, start.data, start.len - json.len);
        else if (code < 0x10000)
            result = buf_printf(out, "\\u%04x", (unsigned)code);
        else
            result = buf_printf(out, "\\u%04x\\u%04x", (unsigned)(0xD7C0 + (code >> 10)),
                                (unsigned)(0xDC00 | (code & 0x3FF)));
    }
    return result;
}

struct slice text_unescape(struct slice text, uint8_t *out)
{
    size_t n = 0;
    for (size_t i = 0; i < text.len; i++) {
        int high = text.data[i] == '%' && text.len - i > 2 ? hex_digit_value(text.data[i + 1]) : -1;
        int low = high < 0 ? -1 : hex_digit_value(text.data[i + 2]);
        out[n++] = low < 0 ? text.data[i] : (uint8_t)(high << 4 | low);
        i += low < 0 ? 0 : 2;
    }
    return slice_of(out, n);
}
