/* The table `resumables` defines, for each method that can be resumed, what an event ID contains and which fields of
 * the request correspond to it. */
#include "proto/api/json_call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/text.h"
#include "base/wire.h"
#include "proto/api/json.h"
#include "proto/api/json_record.h"
#include "proto/lapse/v1/audit.pb.h"
#include "proto/lapse/v1/grants.pb.h"

/* --- Requests ----------------------------------------------------------------------------------------------------- */

lapse_result json_call_read(const struct schema_method *method, struct slice body, struct buf *message,
                            struct lapse_error *error)
{
    return json_to_message(method->request, body.len == 0 ? slice_str("{}") : body, message, error);
}

/* Decodes a form-encoded value, in which a plus sign means a space. */
static struct slice decode_form_value(struct slice text, uint8_t *out)
{
    for (size_t i = 0; i < text.len; i++)
        out[i] = text.data[i] == '+' ? ' ' : text.data[i];
    return text_unescape(slice_of(out, text.len), out);
}

lapse_result json_call_query(struct slice query, struct buf *body, struct lapse_error *error)
{
    static const char name[] = "message=";
    if (query.len == 0)
        return lapse_ok();
    if (!slice_starts_with(query, slice_str(name)) || memchr(query.data, '&', query.len) != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid query string: the only allowed parameter is message=JSON, percent-encoded");
    struct slice text = slice_of(query.data + sizeof name - 1, query.len - (sizeof name - 1));
    if (!lapse_is_ok(buf_reserve(body, text.len)))
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the query string is too long; send the message with POST");
    body->len += decode_form_value(text, body->data + body->len).len;
    return lapse_ok();
}

bool json_call_timeout(struct slice text, int64_t *ms)
{
    uint64_t number;
    if (text.len > 10 || !slice_to_number(text, INT64_MAX, &number))
        return false;
    *ms = (int64_t)number;
    return true;
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* The names and HTTP statuses of the codes in the Connect protocol. */
static const struct code {
    const char *name;
    unsigned http_status;
} codes[] = {
    [LAPSE_OK] = {"ok", 200},
    [LAPSE_CANCELLED] = {"canceled", 499},
    [LAPSE_UNKNOWN] = {"unknown", 500},
    [LAPSE_INVALID_ARGUMENT] = {"invalid_argument", 400},
    [LAPSE_DEADLINE_EXCEEDED] = {"deadline_exceeded", 504},
    [LAPSE_NOT_FOUND] = {"not_found", 404},
    [LAPSE_ALREADY_EXISTS] = {"already_exists", 409},
    [LAPSE_PERMISSION_DENIED] = {"permission_denied", 403},
    [LAPSE_RESOURCE_EXHAUSTED] = {"resource_exhausted", 429},
    [LAPSE_FAILED_PRECONDITION] = {"failed_precondition", 400},
    [LAPSE_ABORTED] = {"aborted", 409},
    [LAPSE_OUT_OF_RANGE] = {"out_of_range", 400},
    [LAPSE_UNIMPLEMENTED] = {"unimplemented", 501},
    [LAPSE_INTERNAL] = {"internal", 500},
    [LAPSE_UNAVAILABLE] = {"unavailable", 503},
    [LAPSE_DATA_LOSS] = {"data_loss", 500},
    [LAPSE_UNAUTHENTICATED] = {"unauthenticated", 401},
};

static const struct code *find_code(enum lapse_code code)
{
    return &codes[(unsigned)code < ARRAY_LEN(codes) ? code : LAPSE_UNKNOWN];
}

unsigned json_call_http_status(enum lapse_code code)
{
    return find_code(code)->http_status;
}

lapse_result json_call_write(const struct schema_method *method, struct slice message, struct buf *out)
{
    return json_of_response(method->response, message, out);
}

/* The Connect protocol has the encoded message in "value", as base64 without padding, and its JSON in "debug". */
static lapse_result write_detail(const struct grpc_detail *detail, struct buf *out)
{
    char *value = base64_encode_new(detail->value);
    lapse_result result = buf_printf(out, ",\"details\":[{\"type\":\"%s\",\"value\":\"%.*s\",\"debug\":", detail->type,
                                     (int)strcspn(value, "="), value);
    free(value);
    if (lapse_is_ok(result))
        result = json_of_message(detail->type, detail->value, out);
    return lapse_is_ok(result) ? buf_append(out, "}]", 2) : result;
}

static lapse_result begin_status(enum lapse_code code, const char *message, struct buf *out)
{
    const lapse_result result = buf_printf(out, "{\"code\":\"%s\",\"message\":", find_code(code)->name);
    return lapse_is_ok(result) ? json_of_text(slice_str(message), out) : result;
}

lapse_result json_call_status(enum lapse_code code, const char *message, const struct grpc_detail *detail,
                              struct buf *out)
{
    lapse_result result = begin_status(code, message, out);
    if (lapse_is_ok(result) && detail != NULL)
        result = write_detail(detail, out);
    return lapse_is_ok(result) ? buf_append(out, "}", 1) : result;
}

lapse_result json_call_status_with_member(enum lapse_code code, const char *message, const char *name,
                                          struct slice value, struct buf *out)
{
    lapse_result result = begin_status(code, message, out);
    if (lapse_is_ok(result) && value.len > 0)
        result = buf_printf(out, ",\"%s\":", name);
    if (lapse_is_ok(result) && value.len > 0)
        result = json_of_text(value, out);
    return lapse_is_ok(result) ? buf_append(out, "}", 1) : result;
}

/* --- Resuming streams --------------------------------------------------------------------------------------------- */

#define ID_SIZE 48 /* Enough for two 64-bit numbers. */

/* Records whether the watch starts from now. If the watch resumes or starts with a snapshot, its first message
 * (`created`) is not a position that the client has reached, and gets no event ID. */
static void watch_begin(struct json_stream *stream, struct slice request)
{
    stream->from_now = wire_find(request, lapse_v1_WatchRequest_epoch_tag).value == 0 &&
                       wire_find(request, lapse_v1_WatchRequest_revision_tag).value == 0 &&
                       wire_find(request, lapse_v1_WatchRequest_snapshot_tag).value == 0;
}

/* Writes the ID "EPOCH-REVISION". The epoch distinguishes the histories of a restored cluster. Only the end of a
 * snapshot has an ID, because a client that lost part of a snapshot needs all of it again. */
static bool watch_id(struct json_stream *stream, struct slice message, char id[ID_SIZE])
{
    static const uint32_t marks[] = {lapse_v1_WatchResponse_event_tag, lapse_v1_WatchResponse_progress_tag,
                                     lapse_v1_WatchResponse_snapshot_end_tag, lapse_v1_WatchResponse_created_tag};
    _Static_assert(lapse_v1_Event_revision_tag == 1 && lapse_v1_Progress_revision_tag == 1 &&
                       lapse_v1_SnapshotEnd_revision_tag == 1 && lapse_v1_WatchCreated_revision_tag == 1,
                   "the revision must be field 1 of each message");
    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        struct slice mark = wire_find(message, marks[i]).bytes;
        if (mark.len == 0 || (marks[i] == lapse_v1_WatchResponse_created_tag && !stream->from_now))
            continue;
        (void)snprintf(id, ID_SIZE, "%" PRIu64 "-%" PRIu64, wire_find(message, lapse_v1_WatchResponse_epoch_tag).value,
                       wire_find(mark, 1).value);
        return true;
    }
    return false;
}

static bool watch_resume(struct slice id, struct wire_writer *request)
{
    uint64_t epoch, revision;
    const struct slice before_dash = slice_cut(&id, '-');
    if (!slice_to_number(before_dash, UINT64_MAX, &epoch) || !slice_to_number(id, UINT64_MAX, &revision))
        return false;
    wire_put_present_uint(request, lapse_v1_WatchRequest_epoch_tag, epoch);
    wire_put_present_uint(request, lapse_v1_WatchRequest_revision_tag, revision);
    return true;
}

static void tail_begin(struct json_stream *stream, struct slice request)
{
    uint64_t from = wire_find(request, lapse_v1_TailRequest_from_revision_tag).value;
    stream->sent_revision = from > 0 ? from - 1 : 0;
}

/* Writes the message's revision as the server-sent event's ID. A signed head that refers to an older record gets no ID,
 * so that IDs never decrease. */
static bool tail_id(struct json_stream *stream, struct slice message, char id[ID_SIZE])
{
    struct slice record = wire_find(message, lapse_v1_TailResponse_record_tag).bytes;
    struct slice head = wire_find(message, lapse_v1_TailResponse_head_tag).bytes;
    uint64_t revision = record.len > 0 ? wire_find(record, lapse_v1_AuditRecord_revision_tag).value
                                       : wire_find(head, lapse_v1_SignedHead_revision_tag).value;
    if (revision <= stream->sent_revision)
        return false;
    stream->sent_revision = revision;
    (void)snprintf(id, ID_SIZE, "%" PRIu64, revision);
    return true;
}

static bool tail_resume(struct slice id, struct wire_writer *request)
{
    uint64_t revision;
    if (!slice_to_number(id, INT64_MAX - 1, &revision))
        return false;
    wire_put_present_uint(request, lapse_v1_TailRequest_from_revision_tag, revision + 1);
    return true;
}

static const struct resumable {
    const char *path;
    /* Adds the position from the client's last ID to the request. Returns false if the ID is invalid for this
     * method. */
    bool (*resume)(struct slice id, struct wire_writer *request);
    void (*begin)(struct json_stream *stream, struct slice request);
    /* Writes a message's ID. Returns false if it has none, in which case the client keeps the previous ID. */
    bool (*id)(struct json_stream *stream, struct slice message, char id[ID_SIZE]);
} resumables[] = {
    {"/lapse.v1.Grants/Watch", watch_resume, watch_begin, watch_id},
    {"/lapse.v1.Audit/Tail", tail_resume, tail_begin, tail_id},
};

static const struct resumable *find_resumable(const struct schema_method *method)
{
    for (size_t i = 0; i < ARRAY_LEN(resumables); i++)
        if (strcmp(resumables[i].path, method->path) == 0)
            return &resumables[i];
    return NULL;
}

/* --- Server streams ----------------------------------------------------------------------------------------------- */

static lapse_result resume_stream(const struct json_stream *stream, struct slice id, struct buf *message,
                                  struct lapse_error *error)
{
    const char *path = stream->method->path;
    const struct resumable *resumable = find_resumable(stream->method);
    struct wire_writer writer = wire_writer(message);
    if (resumable == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s cannot be resumed; call it without Last-Event-ID", path);
    if (!resumable->resume(id, &writer))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid Last-Event-ID: it must be an event ID that %s has returned", path);
    return writer.failed ? lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the message is too large") : lapse_ok();
}

lapse_result json_stream_begin(struct json_stream *stream, const struct schema_method *method,
                               struct slice last_event_id, struct buf *message, struct lapse_error *error)
{
    const struct resumable *resumable = find_resumable(method);
    *stream = (struct json_stream){.method = method};
    lapse_result result = last_event_id.len > 0 ? resume_stream(stream, last_event_id, message, error) : lapse_ok();
    if (lapse_is_ok(result) && resumable != NULL)
        resumable->begin(stream, buf_slice(message));
    return result;
}

/* Escapes the characters outside ASCII in the JSON that starts at offset `start`, and appends the end of the event.
 * Some clients split lines at the byte 0x85 or at U+2028. */
static lapse_result finish_event(struct buf *out, size_t start)
{
    struct buf rest;
    while (start < out->len && out->data[start] < 0x80)
        start++;
    if (start == out->len)
        return buf_append(out, "\n\n", 2);
    buf_init(&rest, out->len - start);
    lapse_result result = buf_append(&rest, out->data + start, out->len - start);
    out->len = start;
    for (size_t at = 0, n; at < rest.len && lapse_is_ok(result); at += n) {
        uint32_t code = rest.data[at];
        n = code < 0x80 ? 1 : utf8_decode(rest.data + at, rest.data + rest.len, &code);
        if (n == 0) {
            n = 1;
            code = 0xfffd;
        }
        if (code < 0x80)
            result = buf_append(out, rest.data + at, 1);
        else if (code < 0x10000)
            result = buf_printf(out, "\\u%04x", code);
        else
            result = buf_printf(out, "\\u%04x\\u%04x", 0xd800 + ((code - 0x10000) >> 10), 0xdc00 + (code & 0x3ff));
    }
    buf_free(&rest);
    return lapse_is_ok(result) ? buf_append(out, "\n\n", 2) : result;
}

/* A message fits into one "data:" line, because compact JSON has no line breaks and those in strings are escaped. */
lapse_result json_stream_event(struct json_stream *stream, struct slice message, struct buf *out)
{
    const struct resumable *resumable = find_resumable(stream->method);
    const size_t start = out->len;
    char id[ID_SIZE];
    lapse_result result = lapse_ok();
    if (resumable != NULL && resumable->id(stream, message, id))
        result = buf_printf(out, "id: %s\n", id);
    if (lapse_is_ok(result))
        result = buf_append(out, "data: ", 6);
    if (lapse_is_ok(result))
        result = json_call_write(stream->method, message, out);
    return lapse_is_ok(result) ? finish_event(out, start) : result;
}

lapse_result json_stream_end(enum lapse_code code, const char *message, const struct grpc_detail *detail,
                             struct buf *out)
{
    static const char begin[] = "event: end\ndata: ";
    const size_t start = out->len;
    lapse_result result = buf_append(out, begin, sizeof begin - 1);
    if (lapse_is_ok(result))
        result = json_call_status(code, message, detail, out);
    return lapse_is_ok(result) ? finish_event(out, start) : result;
}
