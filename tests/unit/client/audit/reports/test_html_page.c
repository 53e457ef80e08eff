/* Tests how strings are escaped in HTML pages. */
#include <stdlib.h>

#include "client/audit/reports/html_page.h"
#include "tests/unit/unit.h"

static char *escape_html(const char *raw)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    html_text(out, raw);
    fclose(out);
    return text;
}

Test(html, escapes_special_and_invisible_characters)
{
    static const struct {
        const char *raw, *shown;
    } cases[] = {
        {"<script>alert(1)</script>", "&lt;script&gt;alert(1)&lt;/script&gt;"},
        {"a & \"b\" 'c'", "a &amp; &quot;b&quot; &#39;c&#39;"},
        {"two\nlines", "two<br>lines"},
        {"\x1b[2J", "&lt;U+001B&gt;[2J"},
        {"\xC2\x9B", "&lt;U+009B&gt;"},
        {"abc\xE2\x80\xAE"
         "fed",
         "abc&lt;U+202E&gt;fed"},
        {"grün", "grün"},
        {"\xFF\xFE", "&lt;0xFF&gt;&lt;0xFE&gt;"},
        {"cut \xE2\x80", "cut &lt;0xE2&gt;&lt;0x80&gt;"},
        {"\xF0\x9F\x94\x92", "\xF0\x9F\x94\x92"},
        {"\xC0\xBC", "&lt;0xC0&gt;&lt;0xBC&gt;"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char *text = escape_html(cases[i].raw);
        expect_str_eq(text, cases[i].shown);
        free(text);
    }
}
