#include "client/lib/text/audit_record.h"

#include <stdlib.h>

#include "base/base64.h"
#include "client/limits.h"
#include "client/rpc.h"
#include "proto/api/json.h"
#include "proto/api/json_text.h"

/* Upper bound for the length of a base64 string, which is shorter than its line. */
#define BYTES_MAX (LIMIT_AUDIT_LINE + 3)

#define EVENT "lapse.v1.Event"

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static lapse_result append_string(struct buf *out, const char *text)
{
    return buf_append(out, text, strlen(text));
}

/* Writes the record's members, and leaves the JSON object open so that the member "readable" can follow. */
static lapse_result put_members(const struct lapse_audit_record *record, struct buf *out)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_AUDIT_LINE);
    lapse_result result = codec_encode(&schema_audit_record, record, &bytes);
    if (lapse_is_ok(result))
        result = json_of_message(schema_audit_record.name, buf_slice(&bytes), out);
    buf_free(&bytes);
    if (lapse_is_ok(result))
        out->len--;
    return result;
}

static lapse_result put_begin(const struct lapse_audit_record *record, struct buf *out)
{
    lapse_result result = append_string(out, "{\"record\":");
    if (lapse_is_ok(result))
        result = put_members(record, out);
    return lapse_is_ok(result) ? append_string(out, ",\"readable\":") : result;
}

lapse_result audit_record_write(const struct lapse_audit_record *record, struct buf *out)
{
    lapse_result result = put_begin(record, out);
    if (lapse_is_ok(result))
        result = json_of_message(EVENT, slice_of(record->event.data, record->event.len), out);
    return lapse_is_ok(result) ? append_string(out, "}}") : result;
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

void audit_record_reader_init(struct audit_record_reader *reader)
{
    buf_init(&reader->bytes, 2 * BYTES_MAX);
    buf_init(&reader->text, LIMIT_AUDIT_LINE);
}

void audit_record_reader_free(struct audit_record_reader *reader)
{
    buf_free(&reader->bytes);
    buf_free(&reader->text);
}

/* Consumes the prefix `before`, and the string up to the next quote, which it returns in `value`. */
static bool parse_quoted(struct slice *line, const char *before, struct slice *value)
{
    struct slice start = slice_str(before);
    if (!slice_starts_with(*line, start))
        return false;
    const uint8_t *begin = line->data + start.len;
    const uint8_t *end = memchr(begin, '"', line->len - start.len);
    if (end == NULL)
        return false;
    *value = slice_of(begin, (size_t)(end - begin));
    *line = slice_of(end, line->len - start.len - value->len);
    return true;
}

/* Appends the decoded bytes to `out`. The buffer may move, so take their address only after the last append. */
static bool append_decoded(struct slice text, struct buf *out, size_t *len)
{
    if (text.len == 0 || !lapse_is_ok(buf_reserve(out, text.len / 4 * 3)) ||
        !base64_decode(text, out->data + out->len, len))
        return false;
    out->len += *len;
    return true;
}

/* Returns whether writing `record` reproduces `line`. Lines with fields of a newer version fail this test and go to the
 * verifier, which counts them. */
static bool is_line_of(const struct lapse_audit_record *record, struct slice line, struct buf *text)
{
    const struct schema_message *event = schema_find_message(slice_str(EVENT));
    return lapse_is_ok(put_begin(record, text)) &&
           json_text_put(event, slice_of(record->event.data, record->event.len), text) &&
           lapse_is_ok(append_string(text, "}}")) && slice_equal(buf_slice(text), line);
}

bool audit_record_read(struct audit_record_reader *reader, struct slice line, struct lapse_audit_record *record)
{
    struct slice rest = line, epoch, revision, event, hash;
    size_t event_len, hash_len;
    buf_clear(&reader->bytes);
    buf_clear(&reader->text);
    if (!parse_quoted(&rest, "{\"record\":{\"epoch\":\"", &epoch) ||
        !parse_quoted(&rest, "\",\"revision\":\"", &revision) || !parse_quoted(&rest, "\",\"event\":\"", &event) ||
        !parse_quoted(&rest, "\",\"hash\":\"", &hash) || !append_decoded(event, &reader->bytes, &event_len) ||
        !append_decoded(hash, &reader->bytes, &hash_len))
        return false;
    /* strtoull stops at the closing quote. */
    struct lapse_audit_record read = {.epoch = strtoull((const char *)epoch.data, NULL, 10),
                                      .revision = strtoull((const char *)revision.data, NULL, 10),
                                      .event = {reader->bytes.data, event_len},
                                      .hash = {reader->bytes.data + event_len, hash_len}};
    if (!is_line_of(&read, line, &reader->text))
        return false;
    *record = read;
    return true;
}
