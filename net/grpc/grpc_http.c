#include "net/grpc/grpc_http.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "net/grpc/limits.h"

static const struct grpc_transcoder *transcoder_of(const struct grpc_call *call)
{
    return call->connection->handler.transcoder;
}

/* --- Request ------------------------------------------------------------------------------------------------------ */

static struct grpc_http *get_or_create_http(struct grpc_call *call)
{
    if (call->http == NULL) {
        const struct grpc_transcoder *transcoder = transcoder_of(call);
        call->http = mem_calloc(1, sizeof *call->http + transcoder->state_size);
        call->http->request.state = call->http->state;
        call->http->alive_ms = INT64_MAX;
        buf_init(&call->http->body, transcoder->body_max);
    }
    return call->http;
}

static const char *copy_text(struct grpc_http *http, struct slice text)
{
    http->header_bytes += text.len + 1;
    char *copy = mem_calloc(1, text.len + 1);
    memcpy(copy, text.data, text.len);
    return copy;
}

void grpc_http_on_path(struct grpc_call *call, struct slice path)
{
    const uint8_t *mark = transcoder_of(call) == NULL ? NULL : memchr(path.data, '?', path.len);
    if (mark == NULL)
        return;
    size_t len = (size_t)(mark - path.data);
    struct grpc_http *http = get_or_create_http(call);
    http->request.query = copy_text(http, slice_of(mark + 1, path.len - len - 1));
    call->method = grpc_call_find_method(call->connection, slice_of(path.data, len));
}

/* If a header occurs twice, the first value is used. */
void grpc_http_on_header(struct grpc_call *call, struct slice name, struct slice value)
{
    const struct grpc_transcoder *transcoder = transcoder_of(call);
    for (size_t i = 0; transcoder != NULL && i < GRPC_HTTP_HEADERS && transcoder->headers[i] != NULL; i++) {
        if (!slice_equal(name, slice_str(transcoder->headers[i])))
            continue;
        const char **stored = &get_or_create_http(call)->request.headers[i];
        *stored = *stored == NULL ? copy_text(call->http, value) : *stored;
        return;
    }
}

static void free_body(struct grpc_call *call)
{
    call->connection->body_bytes -= call->http->body.len;
    buf_free(&call->http->body);
}

void grpc_http_free(struct grpc_call *call)
{
    struct grpc_http *http = call->http;
    if (http == NULL)
        return;
    if (http->request.query != NULL)
        call->method = NULL; /* A gRPC path has no query string. */
    free((char *)http->request.query);
    for (size_t i = 0; i < GRPC_HTTP_HEADERS; i++)
        free((char *)http->request.headers[i]);
    free_body(call);
    free(http);
    call->http = NULL;
}

void grpc_http_prepare(struct grpc_call *call)
{
    struct grpc_http *http = get_or_create_http(call);
    http->request.method = call->method;
    http->request.is_post = call->is_post;
    http->request.is_get = call->is_get;
    call->outbox.bare = true;
}

bool grpc_http_begin(struct grpc_call *call)
{
    struct grpc_http *http = call->http;
    struct lapse_error error = {.code = LAPSE_OK};
    int64_t timeout_ms = INT64_MAX;
    lapse_result result = transcoder_of(call)->begin(&http->request, &timeout_ms, &error);
    if (!lapse_is_ok(result)) {
        grpc_call_finish(call, result.code, error.message);
        return false;
    }
    if (timeout_ms != INT64_MAX)
        call->deadline_ms = call->begun_ms + timeout_ms;
    if (call->method->server_streams)
        http->alive_ms = call->begun_ms + LIMIT_STREAM_SILENCE_MS;
    return true;
}

/* Returns true if `len` more bytes fit. The incomplete bodies of a connection may use no more memory than gRPC messages
 * could. */
static bool has_capacity(const struct grpc_call *call, size_t len)
{
    const struct grpc_connection *connection = call->connection;
    uint64_t max = (uint64_t)connection->limits.streams_max * connection->limits.message_in_max;
    return connection->body_bytes + len <= max;
}

void grpc_http_on_data(struct grpc_call *call, struct slice bytes)
{
    if (call->finished)
        return;
    if (has_capacity(call, bytes.len) && lapse_is_ok(buf_append(&call->http->body, bytes.data, bytes.len))) {
        call->connection->body_bytes += bytes.len;
        return;
    }
    free_body(call);
    grpc_call_refuse_message(call, LAPSE_RESOURCE_EXHAUSTED,
                             "the request body is larger than the server accepts; send a smaller request");
}

bool grpc_http_read(struct grpc_call *call)
{
    struct grpc_http *http = call->http;
    struct lapse_error error = {.code = LAPSE_OK};
    lapse_result result = transcoder_of(call)->read(&http->request, buf_slice(&http->body), &call->inbox.body, &error);
    free_body(call);
    if (!lapse_is_ok(result))
        grpc_call_refuse_message(call, result.code, error.message);
    call->has_message = lapse_is_ok(result);
    return call->has_message;
}

/* --- Response ----------------------------------------------------------------------------------------------------- */

static nghttp2_nv make_field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NO_COPY_NAME};
}

static void begin_response(struct grpc_call *call, enum lapse_code code)
{
    struct grpc_http_head head = transcoder_of(call)->head(&call->http->request, code);
    char status[4];
    CHECK(head.status >= 200 && head.status <= 599);
    (void)snprintf(status, sizeof status, "%u", head.status % 1000);
    nghttp2_nv fields[GRPC_RESPONSE_FIELDS] = {make_field(":status", status),
                                               make_field("content-type", head.content_type),
                                               make_field("cache-control", "no-store")};
    size_t n = 3;
    if (head.allow != NULL)
        fields[n++] = make_field("allow", head.allow);
    grpc_call_begin_response(call, fields, n);
}

/* Queues `bytes` as one message and frees the buffer. */
static bool queue_bytes(struct grpc_call *call, struct buf *bytes)
{
    bool more = grpc_call_queue(call, blob_new(buf_slice(bytes)));
    buf_free(bytes);
    return more;
}

bool grpc_http_send(struct grpc_call *call, struct slice message)
{
    const struct grpc_transcoder *transcoder = transcoder_of(call);
    struct buf bytes;
    buf_init(&bytes, transcoder->response_max);
    if (!lapse_is_ok(transcoder->write(&call->http->request, message, &bytes))) {
        buf_free(&bytes);
        grpc_call_finish(call, LAPSE_RESOURCE_EXHAUSTED,
                         "the response is too large for JSON; request fewer items or use gRPC");
        return true;
    }
    bool more = queue_bytes(call, &bytes);
    if (call->is_responding)
        grpc_call_continue(call);
    else if (call->method->server_streams)
        begin_response(call, LAPSE_OK);
    return more;
}

void grpc_http_finish(struct grpc_call *call, const char *message, const struct grpc_detail *detail)
{
    bool streams = call->method != NULL && call->method->server_streams;
    bool has_begun = call->is_responding || (streams && call->status == LAPSE_OK);
    if (!has_begun && call->status != LAPSE_OK)
        grpc_call_clear(call);
    if (has_begun || call->status != LAPSE_OK) {
        struct buf bytes;
        buf_init(&bytes, SIZE_MAX);
        lapse_result written = transcoder_of(call)->end(&call->http->request, has_begun, call->status,
                                                        message == NULL ? "" : message, detail, &bytes);
        CHECK(lapse_is_ok(written));
        (void)queue_bytes(call, &bytes);
    }
    if (call->is_responding)
        grpc_call_continue(call);
    else
        begin_response(call, call->status);
}

/* --- Keepalive ---------------------------------------------------------------------------------------------------- */

int64_t grpc_http_due_ms(const struct grpc_call *call)
{
    return call->finished ? INT64_MAX : call->http->alive_ms;
}

void grpc_http_send_keepalive(struct grpc_call *call, int64_t now_ms)
{
    const char *alive = transcoder_of(call)->alive;
    if (grpc_http_due_ms(call) > now_ms)
        return;
    call->http->alive_ms = now_ms + LIMIT_STREAM_SILENCE_MS;
    if (call->outbox.bytes > 0)
        return;
    (void)grpc_call_queue(call, blob_new(slice_str(alive)));
    if (call->is_responding)
        grpc_call_continue(call);
    else
        begin_response(call, LAPSE_OK);
}
