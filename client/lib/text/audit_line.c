/* Each line is a message that is converted with its codec table. Only "readable" remains JSON, because an event from a
 * newer cluster may have unknown fields, and its bytes can still be verified. */
#include "client/lib/text/audit_line.h"

#include <string.h>

#include "base/check.h"
#include "client/lib/api.h"
#include "client/limits.h"
#include "client/lib/text/message_json.h"
#include "proto/api/json.h"

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static json_t *line_of(const char *kind, json_t *body)
{
    return json_pack("{s:o}", kind, body);
}

json_t *audit_header_line(const struct audit_header *header)
{
    return line_of("header", message_json(&schema_audit_header, header));
}

json_t *audit_record_line(const struct lapse_audit_record *record, json_t *readable)
{
    json_t *body = message_json(&schema_audit_record, record);
    CHECK(json_object_set_new(body, "readable", readable) == 0);
    return line_of("record", body);
}

json_t *audit_head_line(const struct lapse_signed_head *head)
{
    return line_of("head", message_json(&schema_signed_head, head));
}

json_t *audit_trailer_line(const struct audit_trailer *trailer)
{
    return line_of("trailer", message_json(&schema_audit_trailer, trailer));
}

json_t *audit_key_line(const struct lapse_node_key *key)
{
    return line_of("key", message_json(&schema_node_key, key));
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static bool has_size(struct lapse_bytes bytes, size_t size, const char *name, struct lapse_error *error)
{
    if (bytes.len != size)
        (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" has %zu bytes, not %zu", name, bytes.len, size);
    return bytes.len == size;
}

static bool check_header(const struct audit_line *line, struct lapse_error *error)
{
    if (line->header.format != AUDIT_FORMAT) {
        (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                         "the export has format %u, but this program supports format %d; upgrade lapse",
                         line->header.format, AUDIT_FORMAT);
        return false;
    }
    return has_size(line->header.previous, LAPSE_AUDIT_HASH_BYTES, "previous_hash", error);
}

static bool check_record(const struct audit_line *line, struct lapse_error *error)
{
    if (!json_is_object(line->readable)) {
        (void)lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"readable\" is missing");
        return false;
    }
    return has_size(line->record.hash, LAPSE_AUDIT_HASH_BYTES, "hash", error);
}

static bool check_head(const struct audit_line *line, struct lapse_error *error)
{
    return has_size(line->head.hash, LAPSE_AUDIT_HASH_BYTES, "hash", error) &&
           has_size(line->head.public_key, LAPSE_AUDIT_KEY_BYTES, "public_key", error) &&
           has_size(line->head.signature, LAPSE_AUDIT_SIGNATURE_BYTES, "signature", error);
}

static bool check_key(const struct audit_line *line, struct lapse_error *error)
{
    return has_size(line->key.public_key, LAPSE_AUDIT_KEY_BYTES, "public_key", error);
}

static const struct kind {
    const char *name;
    enum audit_line_kind kind;
    const struct codec_message *message;
    size_t offset; /* Offset in struct audit_line. */
    /* Additional validation of the parsed line; may be NULL. */
    bool (*check)(const struct audit_line *line, struct lapse_error *error);
} kinds[] = {{"record", AUDIT_LINE_RECORD, &schema_audit_record, offsetof(struct audit_line, record), check_record},
             {"head", AUDIT_LINE_HEAD, &schema_signed_head, offsetof(struct audit_line, head), check_head},
             {"header", AUDIT_LINE_HEADER, &schema_audit_header, offsetof(struct audit_line, header), check_header},
             {"trailer", AUDIT_LINE_TRAILER, &schema_audit_trailer, offsetof(struct audit_line, trailer), NULL},
             {"key", AUDIT_LINE_KEY, &schema_node_key, offsetof(struct audit_line, key), check_key}};

static const struct kind *kind_of(const json_t *json)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        if (json_object_size(json) == 1 && json_is_object(json_object_get(json, kinds[i].name)))
            return &kinds[i];
    return NULL;
}

static lapse_result read_body(const struct kind *kind, json_t *body, struct audit_line *line, struct lapse_error *error)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_AUDIT_LINE);
    line->kind = kind->kind;
    if (kind->kind == AUDIT_LINE_RECORD) {
        line->readable = json_incref(json_object_get(body, "readable"));
        json_object_del(body, "readable");
    }
    lapse_result result = json_value_to_message(kind->message->name, body, &bytes, error);
    if (lapse_is_ok(result))
        result = codec_decode(kind->message, buf_slice(&bytes), (char *)line + kind->offset, error);
    if (lapse_is_ok(result) && kind->check != NULL && !kind->check(line, error))
        result = lapse_failed(LAPSE_INVALID_ARGUMENT);
    buf_free(&bytes);
    return result;
}

lapse_result audit_line_parse(const char *text, size_t len, struct audit_line *line, struct lapse_error *error)
{
    json_error_t cause;
    struct audit_line parsed = {0};
    json_t *json = json_loadb(text, len, JSON_REJECT_DUPLICATES, &cause);
    if (json == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid JSON: %s", cause.text);
    const struct kind *kind = kind_of(json);
    lapse_result result =
        kind == NULL ? lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                  "not a line of an audit export: it has no header, record, head, trailer or key")
                     : read_body(kind, json_object_get(json, kind->name), &parsed, error);
    json_decref(json);
    if (lapse_is_ok(result))
        *line = parsed;
    else
        audit_line_release(&parsed);
    return result;
}

void audit_line_release(struct audit_line *line)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        if (kinds[i].kind == line->kind)
            codec_release(kinds[i].message, (char *)line + kinds[i].offset);
    json_decref(line->readable);
    memset(line, 0, sizeof *line);
}
