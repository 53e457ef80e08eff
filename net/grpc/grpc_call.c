/* One call on the server. The request side turns HTTP/2 frames into messages and rejects requests that violate gRPC or
 * a limit. The response side queues messages and one status. Output is submitted to nghttp2 and sent in the
 * connection's deferred step, which runs before the event loop blocks again. */
#include "net/grpc/grpc_call.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "net/grpc/grpc_detail.h"
#include "net/grpc/grpc_http.h"
#include "net/grpc/grpc_trace.h"
#include "net/grpc/limits.h"

struct grpc_server_counters grpc_server_counters;

static void increment_counter(_Atomic uint64_t *counter)
{
    atomic_fetch_add_explicit(counter, 1, memory_order_relaxed);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct grpc_call *grpc_call_new(struct grpc_connection *connection, int32_t stream_id)
{
    struct grpc_call *call = mem_calloc(1, sizeof *call);
    call->connection = connection;
    call->stream_id = stream_id;
    call->begun_ms = call->message_ms = call->progress_ms = h2_now(&connection->h2);
    call->deadline_ms = INT64_MAX;
    grpc_inbox_init(&call->inbox, connection->limits.message_in_max);
    grpc_outbox_init(&call->outbox);
    LIST_INSERT_HEAD(&connection->calls, call, link);
    connection->n_calls++;
    increment_counter(&grpc_server_counters.calls);
    return call;
}

void grpc_call_count_memory(struct grpc_call *call)
{
    size_t bytes = sizeof *call + call->inbox.body.capacity + grpc_outbox_memory(&call->outbox);
    if (call->http != NULL)
        bytes += sizeof *call->http + call->http->body.capacity + call->http->header_bytes;
    call->connection->call_bytes = call->connection->call_bytes - call->counted_bytes + bytes;
    call->counted_bytes = bytes;
}

/* Calls the application's on_close, at most once. */
static void notify_closed(struct grpc_call *call)
{
    if (!call->needs_on_close)
        return;
    call->needs_on_close = false;
    if (call->method->on_close != NULL)
        call->method->on_close(call);
}

void grpc_call_clear(struct grpc_call *call)
{
    CHECK(call->connection->queued_bytes >= call->outbox.bytes);
    call->connection->queued_bytes -= call->outbox.bytes;
    grpc_outbox_clear(&call->outbox);
    grpc_call_count_memory(call);
}

void grpc_call_free(struct grpc_call *call)
{
    struct grpc_connection *connection = call->connection;
    if (call->admitted_us != 0 && connection->handler.on_end != NULL)
        connection->handler.on_end(connection, call->method, call->finished ? call->status : LAPSE_CANCELLED,
                                   clock_boot_us() - call->admitted_us);
    call->finished = true; /* Ignore any response that on_close tries to send. */
    notify_closed(call);
    if (call->in_writable)
        LIST_REMOVE(call, writable_link);
    grpc_call_clear(call);
    grpc_inbox_free(&call->inbox);
    grpc_http_free(call);
    LIST_REMOVE(call, link);
    connection->n_calls--;
    connection->call_bytes -= call->counted_bytes;
    free(call->status_text);
    free(call->status_details);
    free(call);
}

/* --- Response ----------------------------------------------------------------------------------------------------- */

/* A header field of constant strings, which nghttp2 does not copy. Its interface requires the casts. */
#define CONSTANT_FIELD(name, value)                                                                                    \
    (nghttp2_nv)                                                                                                       \
    {                                                                                                                  \
        (uint8_t *)(name), (uint8_t *)(value), sizeof(name) - 1, strlen(value),                                        \
            NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE                                               \
    }

static const char *const status_digits[] = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                            "9", "10", "11", "12", "13", "14", "15", "16"};

#define STATUS_FIELDS 3

/* Fills in the status, and its message and details if it has them. Returns the number of fields. */
static size_t status_fields(const struct grpc_call *call, nghttp2_nv fields[STATUS_FIELDS])
{
    size_t n = 0;
    fields[n++] = CONSTANT_FIELD("grpc-status", status_digits[call->status]);
    if (call->status_text != NULL) {
        fields[n] = CONSTANT_FIELD("grpc-message", call->status_text);
        fields[n++].flags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
    }
    if (call->status_details != NULL) {
        fields[n] = CONSTANT_FIELD(GRPC_DETAILS_KEY, call->status_details);
        fields[n++].flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_INDEX;
    }
    return n;
}

static void check_submission(struct grpc_call *call, int result)
{
    if (result != 0)
        h2_end(&call->connection->h2, NGHTTP2_INTERNAL_ERROR, LAPSE_INTERNAL, "cannot submit the response: %s",
               nghttp2_strerror(result));
    h2_wake(&call->connection->h2);
}

/* Submits the status as trailers after the messages. HEADERS frames are not subject to flow control. */
static int submit_status(struct grpc_call *call)
{
    nghttp2_nv fields[STATUS_FIELDS];
    size_t n = status_fields(call, fields);
    return nghttp2_submit_trailer(call->connection->h2.session, call->stream_id, fields, n);
}

static ssize_t on_read(nghttp2_session *session, int32_t stream_id, uint8_t *out, size_t max, uint32_t *flags,
                       nghttp2_data_source *source, void *user_data)
{
    struct grpc_call *call = source->ptr;
    (void)session, (void)stream_id, (void)out, (void)user_data;
    if (call->outbox.bytes == 0 && !(call->finished && call->http != NULL)) {
        call->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    size_t n = call->outbox.bytes < max ? call->outbox.bytes : max;
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (call->finished && n == call->outbox.bytes) {
        *flags |= NGHTTP2_DATA_FLAG_EOF | (call->http != NULL ? 0 : NGHTTP2_DATA_FLAG_NO_END_STREAM);
        if (call->http == NULL && submit_status(call) != 0)
            return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    return (ssize_t)n;
}

/* Buffer size for a percent-encoded request ID. The encoding expands a byte to at most three bytes. */
#define ID_TEXT_SIZE (3 * LIMIT_REQUEST_ID + 1)

/* Returns the request ID header. It is unique per call, so it is not indexed and cannot evict other fields from the
 * HPACK table. */
static nghttp2_nv id_field(struct grpc_call *call, char text[ID_TEXT_SIZE])
{
    size_t len = grpc_message_encode(grpc_call_id(call), text, ID_TEXT_SIZE);
    return (nghttp2_nv){(uint8_t *)GRPC_REQUEST_ID_KEY, (uint8_t *)text, sizeof GRPC_REQUEST_ID_KEY - 1, len,
                        NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_INDEX};
}

void grpc_call_begin_response(struct grpc_call *call, nghttp2_nv fields[GRPC_RESPONSE_FIELDS], size_t n)
{
    char id[ID_TEXT_SIZE], waited[24];
    CHECK(n + 2 <= GRPC_RESPONSE_FIELDS);
    fields[n++] = id_field(call, id);
    if (call->waited_ms > 0) {
        size_t len = (size_t)snprintf(waited, sizeof waited, "%" PRId64, call->waited_ms);
        fields[n++] = (nghttp2_nv){(uint8_t *)GRPC_WAITED_KEY, (uint8_t *)waited, sizeof GRPC_WAITED_KEY - 1, len,
                                   NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_INDEX};
    }
    nghttp2_data_provider provider = {.source.ptr = call, .read_callback = on_read};
    call->is_responding = true;
    check_submission(call,
                     nghttp2_submit_response(call->connection->h2.session, call->stream_id, fields, n, &provider));
}

/* Sends a response without messages as a single HEADERS frame. */
static void send_status_only(struct grpc_call *call)
{
    char id[ID_TEXT_SIZE];
    nghttp2_nv fields[4 + STATUS_FIELDS] = {CONSTANT_FIELD(":status", "200"),
                                            CONSTANT_FIELD("content-type", "application/grpc"), id_field(call, id)};
    size_t n = 3 + status_fields(call, fields + 3);
    if (call->bad_encoding)
        fields[n++] = CONSTANT_FIELD("grpc-accept-encoding", "identity");
    call->is_responding = true;
    check_submission(call, nghttp2_submit_response(call->connection->h2.session, call->stream_id, fields, n, NULL));
}

/* Resumes a deferred stream, so that nghttp2 calls on_read again. */
void grpc_call_continue(struct grpc_call *call)
{
    if (!call->deferred)
        return;
    call->deferred = false;
    check_submission(call, nghttp2_session_resume_data(call->connection->h2.session, call->stream_id));
}

static void continue_response(struct grpc_call *call)
{
    if (call->is_responding) {
        grpc_call_continue(call);
    } else {
        nghttp2_nv fields[GRPC_RESPONSE_FIELDS] = {CONSTANT_FIELD(":status", "200"),
                                                   CONSTANT_FIELD("content-type", "application/grpc")};
        grpc_call_begin_response(call, fields, 2);
    }
}

/* Large enough for an error message in which every byte is percent-encoded. */
#define STATUS_TEXT_SIZE (3 * LAPSE_ERROR_MESSAGE_SIZE)

static void set_status(struct grpc_call *call, enum lapse_code code, const char *message)
{
    call->finished = true;
    call->status = (unsigned)code <= LAPSE_UNAUTHENTICATED ? code : LAPSE_UNKNOWN;
    if (code != LAPSE_OK && message != NULL && message[0] != '\0') {
        char text[STATUS_TEXT_SIZE];
        (void)grpc_message_encode(message, text, sizeof text);
        call->status_text = mem_strdup(text);
    }
    call->progress_ms = h2_now(&call->connection->h2);
    h2_timer_at(&call->connection->h2, grpc_call_due_ms(call));
}

static bool is_usable(const struct grpc_call *call)
{
    enum h2_state state = call->connection->h2.state;
    return !call->finished && (state == H2_OPEN || state == H2_OPENING);
}

void grpc_call_finish(struct grpc_call *call, enum lapse_code code, const char *message)
{
    grpc_call_finish_with_detail(call, code, message, NULL);
}

void grpc_call_finish_with_detail(struct grpc_call *call, enum lapse_code code, const char *message,
                                  const struct grpc_detail *detail)
{
    if (!is_usable(call))
        return;
    set_status(call, code, message);
    if (detail != NULL && call->http == NULL)
        call->status_details = grpc_details_encode(call->status, message, detail);
    call->reset_after =
        call->reset_after || (call->method != NULL && call->method->client_streams && !call->request_done);
    if (call->http != NULL)
        grpc_http_finish(call, message, detail);
    else if (call->outbox.count > 0)
        continue_response(call);
    else if (call->is_responding)
        check_submission(call, submit_status(call));
    else
        send_status_only(call);
}

bool grpc_call_queue(struct grpc_call *call, struct blob *message)
{
    size_t before = call->outbox.bytes;
    grpc_outbox_push(&call->outbox, message);
    call->connection->queued_bytes += call->outbox.bytes - before;
    grpc_call_count_memory(call);
    if (call->connection->handler.on_memory != NULL)
        call->connection->handler.on_memory(call->connection);
    increment_counter(&grpc_server_counters.messages_out);
    bool more = call->outbox.bytes < call->connection->limits.call_queue_max;
    call->wants_writable = !more;
    return more;
}

bool grpc_call_send(struct grpc_call *call, struct blob *message)
{
    if (!is_usable(call))
        return true;
    if (call->http != NULL)
        return grpc_http_send(call, blob_slice(message));
    bool more = grpc_call_queue(call, blob_ref(message));
    continue_response(call);
    return more;
}

/* Submits the probe's PING. nghttp2 sends it before any DATA frame that is still queued. */
static void submit_probe(struct grpc_call *call)
{
    const struct grpc_probe probe = {call->stream_id, call->probe_token};
    if (is_usable(call))
        check_submission(call,
                         nghttp2_submit_ping(call->connection->h2.session, NGHTTP2_FLAG_NONE, (const uint8_t *)&probe));
}

void grpc_call_probe(struct grpc_call *call, uint32_t token)
{
    call->probe_token = token;
    call->bytes_before_probe = call->outbox.bytes;
    if (call->bytes_before_probe == 0)
        submit_probe(call);
}

void grpc_call_flush(struct grpc_call *call)
{
    h2_run_deferred(&call->connection->h2);
}

void grpc_call_reply(struct grpc_call *call, struct slice message)
{
    if (!is_usable(call))
        return;
    if (call->http != NULL)
        (void)grpc_http_send(call, message);
    else
        (void)grpc_call_queue(call, blob_new(message));
    grpc_call_finish(call, LAPSE_OK, NULL);
}

void grpc_call_on_data_sent(struct grpc_call *call, size_t len)
{
    struct grpc_connection *connection = call->connection;
    connection->queued_bytes -= len;
    grpc_call_count_memory(call);
    call->progress_ms = h2_now(&connection->h2);
    if (call->bytes_before_probe > len) {
        call->bytes_before_probe -= len;
    } else if (call->bytes_before_probe > 0) {
        call->bytes_before_probe = 0;
        submit_probe(call);
    }
    if (!call->wants_writable || call->finished || call->outbox.bytes > connection->limits.call_queue_max / 2)
        return;
    call->wants_writable = false;
    call->in_writable = true;
    LIST_INSERT_HEAD(&connection->writable, call, writable_link);
    h2_wake(&connection->h2);
}

/* --- Request ------------------------------------------------------------------------------------------------------ */

static bool equals_string(struct slice text, const char *other)
{
    return slice_equal(text, slice_str(other));
}

const struct grpc_method *grpc_call_find_method(const struct grpc_connection *connection, struct slice path)
{
    for (size_t i = 0; i < connection->n_methods; i++)
        if (equals_string(path, connection->methods[i].path))
            return &connection->methods[i];
    return NULL;
}

void grpc_call_on_header(struct grpc_call *call, struct slice name, struct slice value)
{
    /* The rejection of a request with large headers needs only the content type, which selects its format. */
    if (call->has_large_headers) {
        call->is_grpc = equals_string(name, "content-type") ? grpc_content_type_is_ours(value) : call->is_grpc;
    } else if (equals_string(name, ":method")) {
        call->is_post = equals_string(value, "POST");
        call->is_get = !call->is_post && equals_string(value, "GET");
    } else if (equals_string(name, ":path")) {
        call->method = grpc_call_find_method(call->connection, value);
        if (call->method == NULL)
            grpc_http_on_path(call, value);
    } else if (equals_string(name, "content-type")) {
        call->is_grpc = grpc_content_type_is_ours(value);
        if (!call->is_grpc)
            grpc_http_on_header(call, name, value);
    } else if (equals_string(name, "te")) {
        call->has_te = equals_string(value, "trailers");
    } else if (equals_string(name, "grpc-timeout")) {
        int64_t timeout_ms = 0;
        call->bad_timeout = call->deadline_ms != INT64_MAX || !grpc_timeout_parse(value, &timeout_ms);
        if (!call->bad_timeout)
            call->deadline_ms = call->begun_ms + timeout_ms;
    } else if (equals_string(name, "grpc-encoding")) {
        call->bad_encoding = !equals_string(value, "identity");
    } else if (equals_string(name, GRPC_TRACE_KEY)) {
        (void)grpc_trace_parse(value, call->id);
    } else if (call->method != NULL && call->method->flag != NULL && equals_string(name, call->method->flag)) {
        call->flagged = true;
    } else if (!call->is_grpc && name.data[0] != ':') {
        grpc_http_on_header(call, name, value);
    }
}

/* Sends a plain HTTP error status to a client that does not use gRPC. */
static void send_http_error(struct grpc_call *call, const char *status)
{
    const nghttp2_nv fields[] = {CONSTANT_FIELD(":status", status)};
    increment_counter(&grpc_server_counters.protocol_errors);
    set_status(call, LAPSE_INTERNAL, NULL);
    call->is_responding = true;
    check_submission(
        call, nghttp2_submit_response(call->connection->h2.session, call->stream_id, fields, ARRAY_LEN(fields), NULL));
}

/* Validates the request headers against the gRPC protocol. Returns true if the request was rejected. */
static bool reject_if_invalid(struct grpc_call *call)
{
    if (!call->is_post)
        send_http_error(call, "405");
    else if (!call->is_grpc)
        send_http_error(call, "415");
    else if (!call->has_te)
        send_http_error(call, "400");
    else if (call->method == NULL)
        grpc_call_finish(
            call, LAPSE_UNIMPLEMENTED,
            "this server does not implement the method; compare the versions of the client and the server");
    else if (call->bad_encoding)
        grpc_call_finish(call, LAPSE_UNIMPLEMENTED,
                         "compressed messages are not supported; send grpc-encoding identity");
    else if (call->bad_timeout)
        grpc_call_finish(call, LAPSE_INVALID_ARGUMENT,
                         "malformed grpc-timeout; send it once, with up to 8 digits and one of the units H M S m u n");
    return call->finished;
}

static bool reject_if_not_admitted(struct grpc_call *call)
{
    struct grpc_connection *connection = call->connection;
    struct lapse_error error = {0};
    if (connection->queued_bytes > LIMIT_CONNECTION_QUEUE) {
        grpc_call_finish(call, LAPSE_RESOURCE_EXHAUSTED,
                         "too many unread responses on this connection; read them and retry");
    } else if (connection->handler.admit != NULL) {
        call->admitted_us = clock_boot_us();
        lapse_result admitted = connection->handler.admit(connection, call->method, &error);
        if (!lapse_is_ok(admitted))
            grpc_call_finish(call, admitted.code, error.message);
    }
    return call->finished;
}

static void refuse_large_headers(struct grpc_call *call)
{
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    (void)snprintf(message, sizeof message,
                   "the request's headers exceed the limit of %" PRIu32 " bytes; send less metadata, or use POST",
                   call->connection->limits.header_bytes_max);
    increment_counter(&grpc_server_counters.refused_headers);
    call->reset_after = true;
    grpc_call_finish(call, LAPSE_RESOURCE_EXHAUSTED, message);
}

void grpc_call_on_headers_done(struct grpc_call *call)
{
    if (call->headers_done) { /* These are trailers. */
        if (call->has_large_headers)
            refuse_large_headers(call);
        return;
    }
    bool is_http = !call->is_grpc && call->connection->handler.transcoder != NULL;
    call->headers_done = true;
    if (!is_http)
        grpc_http_free(call);
    else
        grpc_http_prepare(call);
    if (call->has_large_headers)
        refuse_large_headers(call);
    if (call->has_large_headers || (is_http ? !grpc_http_begin(call) : reject_if_invalid(call)))
        return;
    if (!reject_if_not_admitted(call))
        h2_timer_at(&call->connection->h2, grpc_call_due_ms(call));
}

/* Rejects an invalid or oversized request. The rest of the request is discarded. */
void grpc_call_refuse_message(struct grpc_call *call, enum lapse_code code, const char *message)
{
    increment_counter(&grpc_server_counters.refused_messages);
    call->reset_after = !call->request_done;
    grpc_call_finish(call, code, message);
}

static void deliver_message(struct grpc_call *call)
{
    increment_counter(&grpc_server_counters.messages_in);
    call->needs_on_close = true;
    if (call->method->on_message != NULL)
        call->method->on_message(call, grpc_inbox_message(&call->inbox));
    grpc_inbox_next(&call->inbox);
}

void grpc_call_on_data(struct grpc_call *call, struct slice bytes)
{
    if (call->http != NULL) {
        grpc_http_on_data(call, bytes);
        return;
    }
    while (bytes.len > 0 && !call->finished) {
        if (call->has_message) {
            grpc_call_refuse_message(call, LAPSE_INVALID_ARGUMENT,
                                     "the method accepts one request message, but the client sent more");
            return;
        }
        if (!grpc_inbox_is_partial(&call->inbox))
            call->message_ms = h2_now(&call->connection->h2);
        switch (grpc_inbox_feed(&call->inbox, &bytes)) {
        case GRPC_INBOX_MORE:
            h2_timer_at(&call->connection->h2, grpc_call_due_ms(call));
            return;
        case GRPC_INBOX_MESSAGE:
            if (call->method->client_streams)
                deliver_message(call);
            else
                call->has_message = true; /* Deliver the message on half-close, when no second message can follow. */
            break;
        case GRPC_INBOX_COMPRESSED:
            grpc_call_refuse_message(call, LAPSE_UNIMPLEMENTED,
                                     "compressed messages are not supported; disable compression");
            return;
        case GRPC_INBOX_TOO_LARGE:
            if (call->method->on_oversized != NULL)
                call->method->on_oversized(call);
            grpc_call_refuse_message(call, LAPSE_RESOURCE_EXHAUSTED,
                                     "the request message is larger than the server accepts; send a smaller request");
            return;
        }
    }
}

void grpc_call_on_half_close(struct grpc_call *call)
{
    call->request_done = true;
    if (call->finished || (call->http != NULL && !grpc_http_read(call)))
        return;
    if (call->method->client_streams && !grpc_inbox_is_partial(&call->inbox)) {
        call->needs_on_close = true;
        if (call->method->on_half_close != NULL)
            call->method->on_half_close(call);
    } else if (call->has_message) {
        deliver_message(call);
    } else {
        grpc_call_refuse_message(call, LAPSE_INVALID_ARGUMENT, "the request ended before its message was complete");
    }
}

/* --- Timeouts ----------------------------------------------------------------------------------------------------- */

static int64_t request_due_ms(const struct grpc_call *call)
{
    int64_t timeout_ms = call->connection->limits.request_timeout_ms;
    bool may_stream = call->http == NULL && call->method != NULL && call->method->client_streams;
    if (!call->headers_done || (!call->request_done && !may_stream))
        return call->begun_ms + timeout_ms;
    /* A streaming client may be idle between messages. The timeout therefore applies only within a message, and before
     * the first message, because until then the application cannot apply its own limits to the call. */
    if (!call->request_done && !call->finished && (!call->needs_on_close || grpc_inbox_is_partial(&call->inbox)))
        return (call->needs_on_close ? call->message_ms : call->begun_ms) + timeout_ms;
    return INT64_MAX;
}

static int64_t response_due_ms(const struct grpc_call *call)
{
    return call->finished && call->outbox.bytes > 0 ? call->progress_ms + LIMIT_RESPONSE_STALL_MS : INT64_MAX;
}

static int64_t deadline_due_ms(const struct grpc_call *call)
{
    return call->finished || !call->headers_done ? INT64_MAX : call->deadline_ms;
}

static int64_t stall_due_ms(const struct grpc_call *call)
{
    return call->is_abandoned ? call->progress_ms + call->connection->limits.request_timeout_ms
                              : min_i64(request_due_ms(call), response_due_ms(call));
}

bool grpc_call_is_stalled(const struct grpc_call *call, int64_t now_ms)
{
    return call->is_abandoned || stall_due_ms(call) <= now_ms;
}

/* Ends a stalled call, and leaves the other calls of its connection alone. A gRPC client gets the status of a lost
 * connection, so that it retries in the same way. */
static void abandon_call(struct grpc_call *call, int64_t now_ms)
{
    const bool can_send_status = call->http == NULL && (!call->finished || call->outbox.bytes > 0);
    const char *message = call->finished ? "the client did not read the response in time; retry the call"
                                         : "the request did not arrive completely in time; retry the call";
    grpc_call_clear(call);
    call->is_abandoned = true;
    call->progress_ms = now_ms;
    if (can_send_status) {
        free(call->status_text);
        free(call->status_details);
        call->status_text = call->status_details = NULL;
        call->finished = false;
        grpc_call_refuse_message(call, LAPSE_UNAVAILABLE, message);
    } else {
        if (!call->finished)
            set_status(call, LAPSE_UNAVAILABLE, NULL);
        check_submission(call, nghttp2_submit_rst_stream(call->connection->h2.session, NGHTTP2_FLAG_NONE,
                                                         call->stream_id, NGHTTP2_CANCEL));
    }
    notify_closed(call);
}

int64_t grpc_call_due_ms(const struct grpc_call *call)
{
    const int64_t due_ms = min_i64(stall_due_ms(call), deadline_due_ms(call));
    return call->http == NULL ? due_ms : min_i64(due_ms, grpc_http_due_ms(call));
}

bool grpc_call_handle_timeouts(struct grpc_call *call, int64_t now_ms, bool has_bystanders)
{
    if (deadline_due_ms(call) <= now_ms) {
        /* Keep queued output for plain HTTP: the status follows in the body, and a truncated event would corrupt it. */
        if (call->http == NULL)
            grpc_call_clear(call);
        grpc_call_finish(call, LAPSE_DEADLINE_EXCEEDED, "the call's deadline passed before the server responded");
        notify_closed(call);
    }
    if (stall_due_ms(call) <= now_ms) {
        /* An incomplete header block blocks the whole connection, and so does a reset that cannot be sent. */
        if (!has_bystanders || !call->headers_done || call->is_abandoned) {
            (void)h2_refuse(&call->connection->h2, H2_REFUSED_FLOOD,
                            request_due_ms(call) <= now_ms ? "an incomplete request that timed out"
                                                           : "requests without reading the responses");
            return false;
        }
        abandon_call(call, now_ms);
    }
    if (call->http != NULL)
        grpc_http_send_keepalive(call, now_ms);
    return true;
}

/* --- Accessors for the application -------------------------------------------------------------------------------- */

const struct grpc_method *grpc_call_method(const struct grpc_call *call)
{
    return call->method;
}

struct grpc_connection *grpc_call_connection(const struct grpc_call *call)
{
    return call->connection;
}

int64_t grpc_call_remaining_ms(const struct grpc_call *call)
{
    if (call->deadline_ms == INT64_MAX)
        return INT64_MAX;
    int64_t left_ms = call->deadline_ms - h2_now(&call->connection->h2);
    return left_ms > 0 ? left_ms : 0;
}

int64_t grpc_call_timeout_ms(const struct grpc_call *call)
{
    return call->deadline_ms == INT64_MAX ? INT64_MAX : call->deadline_ms - call->begun_ms;
}

bool grpc_call_is_flagged(const struct grpc_call *call)
{
    return call->flagged;
}

uint64_t grpc_call_response_size(const struct grpc_call *call, uint64_t message_size)
{
    return call->http == NULL ? message_size : message_size * call->connection->handler.transcoder->growth;
}

const char *grpc_call_id(struct grpc_call *call)
{
    _Static_assert(sizeof call->id >= GRPC_TRACE_ID_SIZE, "a trace's id fits");
    if (call->id[0] == '\0')
        grpc_trace_make(call->id);
    return call->id;
}

void grpc_call_set_id(struct grpc_call *call, const char *id)
{
    CHECK(strlen(id) < sizeof call->id);
    memcpy(call->id, id, strlen(id) + 1);
}

void grpc_call_set_waited(struct grpc_call *call, int64_t ms)
{
    call->waited_ms = ms;
}

void grpc_call_set_data(struct grpc_call *call, void *data)
{
    call->data = data;
}

void *grpc_call_data(const struct grpc_call *call)
{
    return call->data;
}
