/* Tests that text which a user has chosen stays text on a terminal, in JSON and in a shell. */
#include <stdlib.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/shell.h"
#include "base/text.h"
#include "tests/unit/unit.h"

Test(untrusted_text, only_the_control_characters_of_the_format_reach_a_terminal)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    output_escaped(out, "\n\033[1m%s:\n%.*s%c%d\n", "a\n\033[2K\u202e", 1, "\u00fc", '\r', 7);
    output_text(out, "gr\u00fcn\t");
    expect_eq(fclose(out), 0);
    expect_str_eq(text, "\n\033[1ma\\n<U+001B>[2K<U+202E>:\n<0xC3><U+000D>7\ngr\u00fcn\\t");
    free(text);
}

Test(untrusted_text, escaped_text_is_truncated_between_characters)
{
    char out[10];
    expect_str_eq(text_escape(slice_str("a\033"), out, sizeof out), "a<U+001B>");
    expect_str_eq(text_escape(slice_str("ab\033c"), out, sizeof out), "ab");
}

Test(untrusted_text, json_has_no_hidden_characters)
{
    struct buf out;
    buf_init(&out, 100);
    expect(lapse_is_ok(text_escape_json(slice_str("[\"\u00fc\xC2\x9B\x7f \U000E0041\\n\"]"), &out)));
    expect(slice_equal(buf_slice(&out), slice_str("[\"\u00fc\\u009b\\u007f \\udb40\\udc41\\n\"]")));
    buf_free(&out);
}

Test(untrusted_text, a_shell_reads_each_quoted_value_as_one_unchanged_word)
{
    struct buf script, expected;
    char word[SHELL_QUOTED_SIZE(3)], output[4096];
    buf_init(&script, 16384);
    buf_init(&expected, sizeof output);
    CHECK(lapse_is_ok(buf_printf(&script, "printf '[%%s]'")));
    for (int byte = 0; byte <= UINT8_MAX; byte++) {
        const char value[] = {(char)byte, 'a', (char)byte, '\0'};
        expect(shell_quote(slice_str(value), word, sizeof word));
        CHECK(lapse_is_ok(buf_printf(&script, " %s", word)) && lapse_is_ok(buf_printf(&expected, "[%s]", value)));
    }
    CHECK(lapse_is_ok(buf_append(&script, "", 1)));
    FILE *shell = popen((const char *)script.data, "r");
    const size_t len = fread(output, 1, sizeof output, shell);
    expect_eq(pclose(shell), 0);
    expect(slice_equal(slice_of(output, len), buf_slice(&expected)));
    buf_free(&script);
    buf_free(&expected);
}

Test(untrusted_text, a_value_that_cannot_be_pasted_becomes_a_placeholder)
{
    static const char *const unfit[] = {"", "--yes", "a\nb", "a`b", "a\\b", "\xff", "\u200b"};
    char word[8];
    for (size_t i = 0; i < ARRAY_LEN(unfit); i++)
        expect_str_eq(SHELL_WORD(unfit[i], "NAME"), "NAME", "%zu", i);
    expect_str_eq(SHELL_WORD("user:dev1@example.org", "NAME"), "user:dev1@example.org");
    expect_str_eq(shell_suggest(slice_str("a;b c"), "NAME", word, sizeof word), "'a;b c'");
    expect_str_eq(shell_suggest(slice_str("a;b cd"), "NAME", word, sizeof word), "NAME");
}
