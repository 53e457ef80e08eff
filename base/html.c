#include "base/html.h"

#include "base/text.h"

static const char *entity_of(uint32_t c)
{
    switch (c) {
    case '&':
        return "&amp;";
    case '<':
        return "&lt;";
    case '>':
        return "&gt;";
    case '"':
        return "&quot;";
    case '\'':
        return "&#39;";
    default:
        return NULL;
    }
}

static void put_escaped(FILE *out, char c)
{
    if (entity_of((unsigned char)c) != NULL)
        fputs(entity_of((unsigned char)c), out);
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
