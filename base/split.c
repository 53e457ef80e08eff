#include "base/split.h"

#include "base/check.h"
#include "base/text.h"

#define NO_BREAK_SPACE 0xA0u /* The first code point after the control characters. */

/* Returns the length of the character at `at` if split_trim removes it, and otherwise 0. */
static size_t measure_padding(const uint8_t *at, const uint8_t *end)
{
    uint32_t code = 0;
    const size_t len = utf8_decode(at, end, &code);
    return len > 0 && (text_is_space(code) || (code >= NO_BREAK_SPACE && text_is_hidden(code))) ? len : 0;
}

/* Returns the offset of the last character of `text`, which must not be empty. */
static size_t find_last_character(struct slice text)
{
    size_t at = text.len - 1;
    while (at > 0 && (text.data[at] & 0xC0) == 0x80)
        at--;
    return at;
}

struct slice split_trim(struct slice text)
{
    while (text.len > 0) {
        const uint8_t *end = text.data + text.len;
        const size_t leading = measure_padding(text.data, end), last = find_last_character(text);
        if (leading > 0)
            text = slice_skip(text, leading);
        else if (measure_padding(text.data + last, end) == text.len - last)
            text.len = last;
        else
            break;
    }
    return text;
}

bool split_next(struct slice *rest, char separator, struct slice *item)
{
    if (rest->data == NULL)
        return false;
    const size_t len = slice_find(*rest, separator);
    *item = split_trim(slice_of(rest->data, len));
    *rest = len < rest->len ? slice_skip(*rest, len + 1) : slice_of(NULL, 0);
    return true;
}

bool split_starts_with_quote(struct slice text)
{
    static const char *const quotes[] = {"\"", "'", "\u00AB", "\u2018", "\u2019", "\u201C", "\u201D", "\u201E"};
    for (size_t i = 0; i < ARRAY_LEN(quotes); i++)
        if (slice_starts_with(text, slice_str(quotes[i])))
            return true;
    return false;
}

bool split_equal_loosely(struct slice a, struct slice b)
{
    size_t i = 0;
    a = split_trim(a);
    b = split_trim(b);
    while (a.len == b.len && i < a.len && split_fold_case(a.data[i]) == split_fold_case(b.data[i]))
        i++;
    return a.len == b.len && i == a.len;
}
