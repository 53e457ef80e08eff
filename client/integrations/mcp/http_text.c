#include "client/integrations/mcp/http_text.h"

#include <stdlib.h>

#include "base/base64.h"
#include "base/text.h"

#define ENCODED_BEGIN "=?base64?"
#define ENCODED_END "?="

void event_reader_init(struct event_reader *reader, size_t max)
{
    *reader = (struct event_reader){0};
    buf_init(&reader->data, max);
}

lapse_result event_reader_next(struct event_reader *reader, struct slice *bytes, struct slice *data)
{
    struct buf *buffered = &reader->data;
    if (reader->complete)
        buffered->len = reader->line = 0;
    reader->complete = false;
    while (bytes->len > 0 && !reader->complete) {
        size_t len = 0;
        while (len < bytes->len && bytes->data[len] != '\n' && bytes->data[len] != '\r')
            len++;
        lapse_result result = buf_append(buffered, bytes->data, len);
        if (!lapse_is_ok(result))
            return result;
        int end = len < bytes->len ? bytes->data[len++] : 0;
        bool second_half = reader->after_return && len == 1 && end == '\n';
        *bytes = slice_of(bytes->data + len, bytes->len - len);
        reader->after_return = end == '\r';
        if (end == 0 || second_half)
            continue;
        size_t line_len = buffered->len - reader->line;
        if (line_len == 0) {
            reader->complete = buffered->len > 0;
            continue;
        }
        /* Reduce "data: TEXT" to TEXT and a newline. Drop other lines, and lines with an empty TEXT. */
        uint8_t *line = buffered->data + reader->line;
        size_t name_len = !slice_starts_with(slice_of(line, line_len), slice_str("data:")) ? line_len
                          : line_len > 5 && line[5] == ' '                                 ? 6
                                                                                           : 5;
        memmove(line, line + name_len, line_len - name_len);
        buffered->len -= name_len;
        if (line_len > name_len)
            buffered->data[buffered->len++] = '\n';
        reader->line = buffered->len;
    }
    *data = slice_of(buffered->data, reader->complete ? buffered->len - 1 : 0);
    return lapse_ok();
}

static char *in_base64(const char *value)
{
    size_t len = strlen(value), begin = strlen(ENCODED_BEGIN);
    char *text = mem_alloc(begin + BASE64_SIZE(len) + sizeof ENCODED_END);
    memcpy(text, ENCODED_BEGIN, begin);
    size_t written = base64_encode(slice_of(value, len), text + begin);
    memcpy(text + begin + written, ENCODED_END, sizeof ENCODED_END);
    return text;
}

static bool looks_encoded(const char *text)
{
    return strncmp(text, ENCODED_BEGIN, strlen(ENCODED_BEGIN)) == 0;
}

char *header_value_encode(const char *value)
{
    size_t len = strlen(value);
    bool plain = len > 0 && text_plain_length(slice_str(value)) == len && value[0] != ' ' && value[len - 1] != ' ' &&
                 !looks_encoded(value);
    return plain ? mem_strdup(value) : in_base64(value);
}

/* Compares without decoding. A value has one canonical encoding, and all others are rejected. */
bool header_value_is(const char *header, const char *value)
{
    if (!looks_encoded(header))
        return strcmp(header, value) == 0;
    char *encoded = in_base64(value);
    bool same = strcmp(header, encoded) == 0;
    free(encoded);
    return same;
}
