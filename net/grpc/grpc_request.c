/* One client request: its callbacks and the validation of its response (gRPC's doc/PROTOCOL-HTTP2.md, "Responses"). */
#include "net/grpc/grpc_request.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "net/grpc/grpc_detail.h"
#include "net/grpc/grpc_trace.h"
#include "net/grpc/limits.h"

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct grpc_request *grpc_request_new(struct grpc_channel *channel, const struct grpc_request_handler *handler,
                                      void *owner)
{
    struct grpc_request *request = mem_calloc(1, sizeof *request);
    request->channel = channel;
    request->handler = *handler;
    request->owner = owner;
    request->deadline_ms = INT64_MAX;
    grpc_inbox_init(&request->inbox, channel->options.message_in_max);
    grpc_outbox_init(&request->outbox);
    buf_init(&request->held, SIZE_MAX); /* The stream's flow control window bounds the size of this buffer. */
    buf_init(&request->details, LIMIT_HEADER_BYTES);
    LIST_INSERT_HEAD(&channel->requests, request, link);
    channel->n_requests++;
    return request;
}

void grpc_request_free(struct grpc_request *request)
{
    if (request->due)
        SLIST_REMOVE(&request->channel->due, request, grpc_request, due_link);
    LIST_REMOVE(request, link);
    request->channel->n_requests--;
    grpc_inbox_free(&request->inbox);
    grpc_outbox_clear(&request->outbox);
    buf_free(&request->held);
    free(request->status_text);
    buf_free(&request->details);
    free(request->id);
    free(request);
}

static void schedule_deferred(struct grpc_request *request)
{
    struct grpc_channel *channel = request->channel;
    if (!request->due) {
        request->due = true;
        SLIST_INSERT_HEAD(&channel->due, request, due_link);
    }
    h2_wake(&channel->h2);
}

/* Calls on_end and frees the request. Every submitted request ends here. */
static void finish_request(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    request->handler.on_end(request, code, message, sent);
    grpc_request_free(request);
}

static void detach_stream(struct grpc_request *request)
{
    nghttp2_session *session = request->channel->h2.session;
    if (request->stream_closed || session == NULL)
        return;
    request->stream_closed = true;
    (void)nghttp2_session_set_stream_user_data(session, request->stream_id, NULL);
    /* Reset the stream, so that nghttp2 does not read queued data from the freed request. */
    if (nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, request->stream_id, NGHTTP2_CANCEL) == 0)
        h2_wake(&request->channel->h2);
}

void grpc_request_end(struct grpc_request *request, enum lapse_code code, const char *message)
{
    bool sent = request->headers_sent;
    detach_stream(request);
    finish_request(request, code, message, sent);
}

/* --- Sending ------------------------------------------------------------------------------------------------------ */

static ssize_t on_read(nghttp2_session *session, int32_t stream_id, uint8_t *out, size_t max, uint32_t *flags,
                       nghttp2_data_source *source, void *user_data)
{
    (void)out, (void)source, (void)user_data;
    /* Do not use source->ptr, because the request may have been freed while its stream's reset is pending. */
    struct grpc_request *request = nghttp2_session_get_stream_user_data(session, stream_id);
    if (request == NULL)
        return NGHTTP2_ERR_DEFERRED;
    if (request->outbox.bytes == 0 && !request->is_half_closed) {
        request->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    size_t n = request->outbox.bytes < max ? request->outbox.bytes : max;
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (request->is_half_closed && n == request->outbox.bytes)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)n;
}

/* Returns a header field with a static name. nghttp2 copies the value, and its interface requires the casts. */
static nghttp2_nv make_field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NO_COPY_NAME};
}

lapse_result grpc_request_submit(struct grpc_request *request, const char *path, const char *trace,
                                 struct slice message, bool more, int64_t timeout_ms)
{
    struct grpc_channel *channel = request->channel;
    char timeout[GRPC_TIMEOUT_TEXT_SIZE], traceparent[GRPC_TRACEPARENT_SIZE];
    nghttp2_nv fields[9] = {
        make_field(":method", "POST"),
        make_field(":scheme", "https"),
        make_field(":path", path),
        make_field(":authority", channel->options.authority),
        make_field("content-type", "application/grpc"),
        make_field("te", "trailers"),
    };
    size_t n = 6;
    if (timeout_ms >= 0) {
        grpc_timeout_format(timeout_ms, timeout);
        fields[n++] = make_field("grpc-timeout", timeout);
    }
    if (trace != NULL) {
        grpc_trace_format(trace, traceparent);
        fields[n] = make_field(GRPC_TRACE_KEY, traceparent);
        fields[n++].flags |= NGHTTP2_NV_FLAG_NO_INDEX; /* The value is unique to this call. */
    }
    if (channel->options.flag != NULL)
        fields[n++] = make_field(channel->options.flag, "1");
    /* A unary request always has a message, even an empty one. A streaming request may begin without one. */
    if (!more || message.len > 0)
        grpc_outbox_push(&request->outbox, blob_new(message));
    request->is_half_closed = !more;
    nghttp2_data_provider provider = {.read_callback = on_read};
    int32_t stream_id = nghttp2_submit_request(channel->h2.session, NULL, fields, n, &provider, request);
    if (stream_id < 0)
        return lapse_failed(LAPSE_UNAVAILABLE);
    request->stream_id = stream_id;
    h2_wake(&channel->h2);
    return lapse_ok();
}

static void resume_sending(struct grpc_request *request)
{
    if (request->deferred && !request->stream_closed) {
        request->deferred = false;
        (void)nghttp2_session_resume_data(request->channel->h2.session, request->stream_id);
    }
    h2_wake(&request->channel->h2);
}

bool grpc_request_send(struct grpc_request *request, struct slice message)
{
    if (request->is_half_closed || request->stream_closed || request->cancelled)
        return true;
    grpc_outbox_push(&request->outbox, blob_new(message));
    bool more = request->outbox.bytes < LIMIT_CALL_QUEUE;
    request->wants_writable = !more;
    resume_sending(request);
    return more;
}

void grpc_request_half_close(struct grpc_request *request)
{
    if (request->is_half_closed)
        return;
    request->is_half_closed = true;
    resume_sending(request);
}

void grpc_request_on_data_sent(struct grpc_request *request)
{
    if (!request->wants_writable || request->outbox.bytes > LIMIT_CALL_QUEUE / 2)
        return;
    request->wants_writable = false;
    request->writable = true;
    schedule_deferred(request);
}

void grpc_request_cancel(struct grpc_request *request)
{
    request->cancelled = true;
    schedule_deferred(request);
}

/* --- Response headers --------------------------------------------------------------------------------------------- */

static bool equals_string(struct slice text, const char *other)
{
    return slice_equal(text, slice_str(other));
}

static void set_text(char **text, struct slice encoded)
{
    char decoded[LAPSE_ERROR_MESSAGE_SIZE];
    grpc_message_decode(encoded, decoded, sizeof decoded);
    free(*text);
    *text = mem_strdup(decoded);
}

void grpc_request_on_header(struct grpc_request *request, struct slice name, struct slice value)
{
    if (equals_string(name, ":status")) {
        char text[4];
        request->has_http_status = slice_to_cstr(value, text, sizeof text);
        request->http_status = request->has_http_status ? (unsigned)strtoul(text, NULL, 10) : 0;
        request->is_grpc = false;
        /* An informational response carries no message, so it counts against the frame budget. */
        if (request->http_status < 200)
            (void)h2_count_frame(&request->channel->h2);
    } else if (equals_string(name, "content-type")) {
        request->is_grpc = grpc_content_type_is_ours(value);
    } else if (equals_string(name, "grpc-status")) {
        request->bad_status = request->has_status || !grpc_status_parse(value, &request->status);
        request->has_status = true;
    } else if (equals_string(name, "grpc-message")) {
        set_text(&request->status_text, value);
    } else if (equals_string(name, GRPC_DETAILS_KEY)) {
        grpc_details_decode(value, &request->details);
    } else if (equals_string(name, GRPC_REQUEST_ID_KEY)) {
        set_text(&request->id, value);
    }
}

/* --- Response messages -------------------------------------------------------------------------------------------- */

/* Reopens the stream's flow control window by `len` bytes. */
static void release_window(struct grpc_request *request, size_t len)
{
    struct h2 *h2 = &request->channel->h2;
    if (len == 0 || request->stream_closed || h2->session == NULL)
        return;
    (void)nghttp2_session_consume_stream(h2->session, request->stream_id, len);
    h2_wake(h2);
}

/* Delivers messages from `bytes` until it is empty or the application pauses or cancels. Returns false if the request
 * has ended and was freed. */
static bool deliver_messages(struct grpc_request *request, struct slice *bytes)
{
    while (bytes->len > 0 && !request->paused && !request->cancelled) {
        switch (grpc_inbox_feed(&request->inbox, bytes)) {
        case GRPC_INBOX_MORE:
            break;
        case GRPC_INBOX_MESSAGE:
            if (request->handler.on_message != NULL)
                request->handler.on_message(request, grpc_inbox_message(&request->inbox));
            grpc_inbox_next(&request->inbox);
            break;
        case GRPC_INBOX_COMPRESSED:
            grpc_request_end(request, LAPSE_INTERNAL,
                             "the server sent a compressed message, which this client does not support");
            return false;
        case GRPC_INBOX_TOO_LARGE:
            grpc_request_end(request, LAPSE_RESOURCE_EXHAUSTED,
                             "the server's message is larger than this client accepts");
            return false;
        }
    }
    return true;
}

void grpc_request_on_data(struct grpc_request *request, struct slice bytes)
{
    size_t all = bytes.len;
    if (request->held.len == 0 && !deliver_messages(request, &bytes))
        return;
    release_window(request, all - bytes.len);
    lapse_result held = buf_append(&request->held, bytes.data, bytes.len);
    CHECK(lapse_is_ok(held));
}

/* --- Completion --------------------------------------------------------------------------------------------------- */

static void finish_closed(struct grpc_request *request)
{
    if (request->has_status && request->is_grpc) {
        const char *text = request->status_text == NULL ? "" : request->status_text;
        if (request->bad_status)
            finish_request(request, LAPSE_UNKNOWN, "the server's grpc-status is malformed", true);
        else if (request->status == LAPSE_OK && grpc_inbox_is_partial(&request->inbox))
            finish_request(request, LAPSE_INTERNAL, "the server ended the response in the middle of a message", true);
        else
            finish_request(request, request->status, text, true);
    } else if (request->has_http_status && (request->http_status != 200 || !request->is_grpc) &&
               request->http_status >= 200) {
        char message[128];
        (void)snprintf(message, sizeof message,
                       "the server returned HTTP %u without a gRPC status; check that the address is a Lapse port",
                       request->http_status);
        finish_request(request, grpc_code_of_http(request->http_status), message, true);
    } else if (request->reset_error != NGHTTP2_NO_ERROR) {
        char message[128];
        /* REFUSED_STREAM guarantees that the server did not process the request. nghttp2 also reports it for streams
         * above the ID in a GOAWAY. */
        bool sent = request->headers_sent && request->reset_error != NGHTTP2_REFUSED_STREAM;
        (void)snprintf(message, sizeof message, "the stream was reset: %s",
                       nghttp2_http2_strerror(request->reset_error));
        finish_request(request, grpc_code_of_reset(request->reset_error), message, sent);
    } else {
        finish_request(request, LAPSE_UNKNOWN, "the server ended the response without a status", true);
    }
}

void grpc_request_on_stream_closed(struct grpc_request *request, uint32_t error_code)
{
    request->stream_closed = true;
    request->reset_error = error_code;
    if (request->cancelled)
        return; /* grpc_request_run_deferred will complete the cancellation. */
    if (request->held.len == 0 && !request->paused)
        finish_closed(request);
}

static void deliver_held(struct grpc_request *request)
{
    struct slice rest = buf_slice(&request->held);
    size_t all = rest.len;
    if (!deliver_messages(request, &rest))
        return;
    buf_consume(&request->held, all - rest.len);
    release_window(request, all - rest.len);
    if (request->held.len == 0)
        buf_free(&request->held);
    if (request->stream_closed && request->held.len == 0 && !request->paused && !request->cancelled)
        finish_closed(request);
}

void grpc_request_run_deferred(struct grpc_request *request)
{
    if (request->cancelled) {
        grpc_request_end(request, LAPSE_CANCELLED, "the call was cancelled by the client");
        return;
    }
    if (request->writable) {
        request->writable = false;
        if (request->handler.on_writable != NULL)
            request->handler.on_writable(request);
    }
    if (request->cancelled) /* on_writable has cancelled the request, which schedules another call of this function. */
        return;
    if (!request->paused)
        deliver_held(request);
}

void grpc_request_pause(struct grpc_request *request, bool paused)
{
    request->paused = paused;
    if (!paused)
        schedule_deferred(request);
}

const char *grpc_request_id(const struct grpc_request *request)
{
    return request->id;
}

bool grpc_request_find_detail(const struct grpc_request *request, const char *type, struct slice *value)
{
    return grpc_details_find(buf_slice(&request->details), type, value);
}

void *grpc_request_owner(const struct grpc_request *request)
{
    return request->owner;
}
