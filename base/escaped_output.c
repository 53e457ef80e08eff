#include "base/escaped_output.h"

#include <stdarg.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"

/* Returns the result of `format` with a space for each control character of `format` itself. The caller frees it. */
LAPSE_PRINTF(1, 0) static char *format_without_controls(const char *format, va_list args)
{
    char *copy = mem_strdup(format), *text;
    for (char *at = copy; *at != '\0'; at++)
        if ((unsigned char)*at < ' ')
            *at = ' ';
    CHECK(vasprintf(&text, copy, args) >= 0);
    free(copy);
    return text;
}

void output_escaped(FILE *out, const char *format, ...)
{
    char *text;
    va_list args, same_args;
    va_start(args, format);
    va_copy(same_args, args);
    const int formatted = vasprintf(&text, format, args);
    CHECK(formatted >= 0);
    /* The two results differ exactly at the control characters that come from the format. */
    char *other = format_without_controls(format, same_args);
    va_end(same_args);
    va_end(args);
    const size_t len = (size_t)formatted, size = (len + 1) * TEXT_ESCAPED_SIZE;
    char *escaped = mem_alloc(size);
    size_t n = 0;
    for (size_t start = 0, end = 0; end <= len; end++) {
        if (end < len && text[end] == other[end])
            continue;
        n += strlen(text_escape(slice_of(text + start, end - start), escaped + n, size - n));
        escaped[n++] = text[end];
        start = end + 1;
    }
    (void)fputs(escaped, out); /* A single write keeps a line of an unbuffered stream together. */
    free(escaped);
    free(other);
    free(text);
}

void output_text(FILE *out, const char *text)
{
    const struct slice whole = slice_str(text);
    if (text_plain_length(whole) < whole.len)
        output_escaped(out, "%s", text);
    else if (whole.len > 0)
        (void)fputs(text, out);
}
