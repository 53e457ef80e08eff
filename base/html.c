#include "base/html.h"

#include "base/text.h"

static const char *const entities[UINT8_MAX + 1] = {
    ['&'] = "&amp;", ['<'] = "&lt;", ['>'] = "&gt;", ['"'] = "&quot;", ['\''] = "&#39;"};

static void put_escaped(FILE *out, char c)
{
    if (entities[(uint8_t)c] != NULL)
        fputs(entities[(uint8_t)c], out);
    else
        fputc(c, out);
}

void html_text(FILE *out, const char *text)
{
    struct slice rest = slice_str(text);
    while (rest.len > 0) {
        char escaped[TEXT_ESCAPED_SIZE];
        uint32_t code = text_escape_next(&rest, escaped);
        if (code == '\n' || code == '\t')
            fputs(code == '\n' ? "<br>" : " ", out);
        else
            for (const char *at = escaped; *at != '\0'; at++)
                put_escaped(out, *at);
    }
}
