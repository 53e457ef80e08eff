#include "base/shell.h"

#include "base/text.h"

/* zsh expands a word that starts with "=", and fish one that starts with "%". */
static bool needs_quotes(struct slice value)
{
    return value.len == 0 || value.data[0] == '=' || value.data[0] == '%' ||
           !slice_has_only(value, ASCII_ALPHANUMERIC "._-:+@/%=,");
}

/* A backslash is written outside the quotes, like a quote, because fish interprets it within them. */
static bool interrupts_quotes(uint8_t byte)
{
    return byte == '\'' || byte == '\\';
}

bool shell_quote(struct slice value, char *out, size_t size)
{
    *out = '\0';
    if (!needs_quotes(value))
        return slice_to_cstr(value, out, size);
    size_t needed = sizeof "''";
    for (size_t i = 0; i < value.len; i++)
        needed += interrupts_quotes(value.data[i]) ? 4 : 1;
    if (needed > size)
        return false;
    *out++ = '\'';
    for (size_t i = 0; i < value.len; i++) {
        if (interrupts_quotes(value.data[i]))
            out = stpcpy(out, value.data[i] == '\'' ? "'\\''" : "'\\\\'");
        else
            *out++ = (char)value.data[i];
    }
    memcpy(out, "'", sizeof "'");
    return true;
}

/* Messages escape hidden characters, and enclose commands in backticks. JSON and logs double a backslash. */
const char *shell_suggest(struct slice value, const char *placeholder, char *out, size_t size)
{
    const bool can_be_pasted = value.len > 0 && value.data[0] != '-' && slice_is_text(value, false) &&
                               !text_has_hidden(value) && slice_find(value, '`') == value.len &&
                               slice_find(value, '\\') == value.len;
    return can_be_pasted && shell_quote(value, out, size) ? out : placeholder;
}
