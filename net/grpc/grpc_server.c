/* The server's connection. It dispatches HTTP/2 callbacks to the calls, runs one timer for all calls, and runs the
 * application's deferred callbacks before the event loop blocks again. */
#include "net/grpc/grpc_server.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "net/grpc/grpc_call.h"
#include "net/grpc/limits.h"

/* Flow control windows, sized for a few of the largest messages per call and a burst of calls per connection. */
#define SERVER_STREAM_WINDOW (256u * 1024)
#define SERVER_CONNECTION_WINDOW (1024u * 1024)

static struct grpc_connection *of_h2(struct h2 *h2)
{
    return CONTAINER_OF(h2, struct grpc_connection, h2);
}

static void increment_counter(_Atomic uint64_t *counter)
{
    atomic_fetch_add_explicit(counter, 1, memory_order_relaxed);
}

/* --- HTTP/2 callbacks --------------------------------------------------------------------------------------------- */

static struct grpc_call *call_of(nghttp2_session *session, int32_t stream_id)
{
    return nghttp2_session_get_stream_user_data(session, stream_id);
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *user_data)
{
    struct grpc_connection *connection = user_data;
    /* nghttp2 accepts streams until it has sent the GOAWAY frame, which reports them to the client as not processed. */
    if (frame->headers.cat != NGHTTP2_HCAT_REQUEST || connection->shutdown_at_ms != INT64_MAX)
        return 0;
    struct grpc_call *call = grpc_call_new(connection, frame->hd.stream_id);
    h2_timer_at(&connection->h2, grpc_call_due_ms(call));
    return nghttp2_session_set_stream_user_data(session, frame->hd.stream_id, call);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
                     const uint8_t *value, size_t value_len, uint8_t flags, void *user_data)
{
    struct grpc_connection *connection = user_data;
    (void)flags;
    int result = h2_count_header(&connection->h2, name_len, value_len);
    struct grpc_call *call = call_of(session, frame->hd.stream_id);
    if (result != 0 || call == NULL)
        return result;
    call->has_large_headers = h2_has_too_many_header_bytes(&connection->h2);
    /* Ignore request trailers, which gRPC does not use. */
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST)
        grpc_call_on_header(call, slice_of(name, name_len), slice_of(value, value_len));
    return 0;
}

static void deliver_echo(nghttp2_session *session, const nghttp2_ping *ping)
{
    struct grpc_probe probe;
    memcpy(&probe, ping->opaque_data, sizeof probe);
    struct grpc_call *call = probe.stream_id > 0 ? call_of(session, probe.stream_id) : NULL;
    if (call != NULL && call->needs_on_close && !call->finished && call->method->on_echo != NULL)
        call->method->on_echo(call, probe.token);
}

static int on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *user_data)
{
    struct grpc_connection *connection = user_data;
    if (frame->hd.type == NGHTTP2_SETTINGS && (frame->hd.flags & NGHTTP2_FLAG_ACK) == 0)
        connection->has_settings = true;
    if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0)
        deliver_echo(session, &frame->ping);
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
        return 0;
    struct grpc_call *call = call_of(session, frame->hd.stream_id);
    if (call == NULL)
        return 0;
    if (frame->hd.type == NGHTTP2_HEADERS)
        grpc_call_on_headers_done(call);
    if (frame->hd.flags & NGHTTP2_FLAG_END_STREAM)
        grpc_call_on_half_close(call);
    grpc_call_count_memory(call);
    return 0;
}

static int on_data_chunk(nghttp2_session *session, uint8_t flags, int32_t stream_id, const uint8_t *data, size_t len,
                         void *user_data)
{
    struct grpc_call *call = call_of(session, stream_id);
    (void)flags, (void)user_data;
    if (call == NULL)
        return 0;
    grpc_call_on_data(call, slice_of(data, len));
    grpc_call_count_memory(call);
    return 0;
}

static int on_stream_closed(nghttp2_session *session, int32_t stream_id, uint32_t error_code, void *user_data)
{
    struct grpc_connection *connection = user_data;
    struct grpc_call *call = call_of(session, stream_id);
    (void)error_code;
    if (call != NULL)
        grpc_call_free(call);
    if (connection->n_calls == 0) { /* Start the idle timeout. */
        connection->h2.last_frame_ms = h2_now(&connection->h2);
        h2_timer_at(&connection->h2, connection->h2.last_frame_ms + connection->limits.idle_timeout_ms);
    }
    return 0;
}

static int on_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *header, size_t len,
                        nghttp2_data_source *source, void *user_data)
{
    struct grpc_connection *connection = user_data;
    struct grpc_call *call = source->ptr;
    (void)session, (void)frame; /* Frames are never padded. */
    grpc_outbox_send(&call->outbox, &connection->h2, header, len);
    grpc_call_on_data_sent(call, len);
    return h2_put_done(&connection->h2);
}

static void set_callbacks(nghttp2_session_callbacks *callbacks)
{
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_recv);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, on_send_data);
}

/* --- Connection --------------------------------------------------------------------------------------------------- */

static void on_frame_sent(struct h2 *h2, const nghttp2_frame *frame)
{
    if (frame->hd.type != NGHTTP2_HEADERS || (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0)
        return;
    struct grpc_call *call = call_of(h2->session, frame->hd.stream_id);
    /* The status has been sent, so stop the client from sending more on this stream. Plain HTTP responses end with DATA
     * and are not reset, because some clients would then discard the response. */
    if (call != NULL && call->reset_after && !call->request_done)
        CHECK(nghttp2_submit_rst_stream(h2->session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_NO_ERROR) == 0);
}

static void on_open(struct h2 *h2)
{
    struct grpc_connection *connection = of_h2(h2);
    connection->opened_ms = h2_now(h2);
    h2_timer_at(h2, connection->opened_ms + connection->limits.request_timeout_ms);
    if (connection->handler.on_open != NULL && !connection->handler.on_open(connection, &h2->peer))
        h2_end(h2, NGHTTP2_NO_ERROR, LAPSE_OK, "refused by the application");
}

static void on_deferred(struct h2 *h2)
{
    struct grpc_connection *connection = of_h2(h2);
    while (!LIST_EMPTY(&connection->writable)) {
        struct grpc_call *call = LIST_FIRST(&connection->writable);
        LIST_REMOVE(call, writable_link);
        call->in_writable = false;
        if (call->needs_on_close && !call->finished && call->method->on_writable != NULL)
            call->method->on_writable(call);
    }
}

/* Handles the connection's own timeouts and returns the time of the next one. */
static int64_t handle_connection_timeouts(struct grpc_connection *connection, int64_t now_ms)
{
    struct h2 *h2 = &connection->h2;
    int64_t due_ms = connection->shutdown_at_ms;
    if (connection->shutdown_at_ms <= now_ms) {
        h2_end(h2, NGHTTP2_NO_ERROR, LAPSE_OK, "shut down");
        return INT64_MAX;
    }
    if (!connection->has_settings) {
        int64_t preface_due_ms = connection->opened_ms + connection->limits.request_timeout_ms;
        if (preface_due_ms <= now_ms)
            (void)h2_refuse(h2, H2_REFUSED_PROTOCOL, "no HTTP/2 preface");
        due_ms = min_i64(due_ms, preface_due_ms);
    }
    if (connection->n_calls == 0) {
        int64_t idle_ms = h2->last_frame_ms + connection->limits.idle_timeout_ms;
        if (idle_ms <= now_ms)
            h2_end(h2, NGHTTP2_NO_ERROR, LAPSE_OK, "idle");
        due_ms = min_i64(due_ms, idle_ms);
    }
    return due_ms;
}

static int64_t on_timer(struct h2 *h2, int64_t now_ms)
{
    struct grpc_connection *connection = of_h2(h2);
    if (h2->state != H2_OPEN)
        return INT64_MAX;
    int64_t due_ms = handle_connection_timeouts(connection, now_ms);
    struct grpc_call *next = NULL, *sound = LIST_FIRST(&connection->calls);
    while (sound != NULL && grpc_call_is_stalled(sound, now_ms))
        sound = LIST_NEXT(sound, link);
    for (struct grpc_call *call = LIST_FIRST(&connection->calls); call != NULL && h2->state == H2_OPEN; call = next) {
        next = LIST_NEXT(call, link); /* It stays valid, because calls are never freed inside the timer callback. */
        if (grpc_call_handle_timeouts(call, now_ms, sound != NULL))
            due_ms = min_i64(due_ms, grpc_call_due_ms(call));
    }
    return h2->state == H2_OPEN ? due_ms : INT64_MAX;
}

static void on_down(struct h2 *h2)
{
    struct grpc_connection *connection = of_h2(h2);
    while (!LIST_EMPTY(&connection->calls))
        grpc_call_free(LIST_FIRST(&connection->calls));
}

static void on_freed(struct h2 *h2)
{
    struct grpc_connection *connection = of_h2(h2);
    if (connection->handler.on_close != NULL)
        connection->handler.on_close(connection, &h2->close_reason);
    free(connection);
}

static void on_refusal(enum h2_refusal refusal)
{
    switch (refusal) {
    case H2_REFUSED_FLOOD:
        increment_counter(&grpc_server_counters.refused_floods);
        break;
    case H2_REFUSED_HEADERS:
        increment_counter(&grpc_server_counters.refused_headers);
        break;
    case H2_REFUSED_PROTOCOL:
        increment_counter(&grpc_server_counters.protocol_errors);
        break;
    }
}

static void on_progress(struct h2 *h2)
{
    struct grpc_connection *connection = of_h2(h2);
    if (connection->handler.on_memory != NULL)
        connection->handler.on_memory(connection);
}

static const struct h2_role server_role = {
    .set_callbacks = set_callbacks,
    .on_open = on_open,
    .on_deferred = on_deferred,
    .on_timer = on_timer,
    .on_down = on_down,
    .on_freed = on_freed,
    .on_refusal = on_refusal,
    .on_frame_sent = on_frame_sent,
    .on_progress = on_progress,
};

static void set_limits(struct grpc_server_limits *limits, const struct grpc_server_limits *given)
{
    if (given != NULL)
        *limits = *given;
    limits->streams_max = or_default(limits->streams_max, LIMIT_STREAMS_PER_CONNECTION);
    limits->message_in_max = or_default(limits->message_in_max, LIMIT_MESSAGE_IN);
    limits->header_bytes_max = or_default(limits->header_bytes_max, LIMIT_HEADER_BYTES);
    limits->frames_per_second = or_default(limits->frames_per_second, LIMIT_CONTROL_FRAMES_PER_SECOND);
    limits->resets_per_second = or_default(limits->resets_per_second, LIMIT_RESETS_PER_SECOND);
    limits->idle_timeout_ms = or_default(limits->idle_timeout_ms, LIMIT_CONNECTION_IDLE_MS);
    limits->pause_timeout_ms = or_default(limits->pause_timeout_ms, LIMIT_CONNECTION_PAUSE_MS);
    limits->request_timeout_ms = or_default(limits->request_timeout_ms, LIMIT_REQUEST_MS);
    limits->call_queue_max = or_default(limits->call_queue_max, LIMIT_CALL_QUEUE);
}

struct grpc_connection *grpc_serve(uv_loop_t *loop, struct stream *stream, const struct grpc_method *methods, size_t n,
                                   const struct grpc_server_limits *limits, const struct grpc_server_handler *handler,
                                   void *owner)
{
    struct grpc_connection *connection = mem_calloc(1, sizeof *connection);
    connection->methods = methods;
    connection->n_methods = n;
    connection->handler = *handler;
    connection->owner = owner;
    connection->shutdown_at_ms = INT64_MAX;
    set_limits(&connection->limits, limits);
    const struct h2_config config = {
        .server = true,
        .streams_max = connection->limits.streams_max,
        .stream_window = SERVER_STREAM_WINDOW,
        .connection_window = SERVER_CONNECTION_WINDOW,
        .header_bytes_max = connection->limits.header_bytes_max,
        .frames_per_second = connection->limits.frames_per_second,
        .resets_per_second = connection->limits.resets_per_second,
        .pause_timeout_ms = connection->limits.pause_timeout_ms,
    };
    h2_init(&connection->h2, loop, stream, &server_role, &config);
    return connection;
}

void grpc_connection_announce_shutdown(struct grpc_connection *connection)
{
    struct h2 *h2 = &connection->h2;
    if (h2->state == H2_OPEN && nghttp2_submit_shutdown_notice(h2->session) == 0)
        h2_wake(h2);
}

void grpc_connection_shutdown(struct grpc_connection *connection, uint32_t grace_ms)
{
    struct h2 *h2 = &connection->h2;
    if (h2->state == H2_OPENING || grace_ms == 0)
        h2_end(h2, NGHTTP2_NO_ERROR, LAPSE_OK, "shut down");
    if (h2->state != H2_OPEN)
        return;
    bool begun = connection->shutdown_at_ms != INT64_MAX;
    connection->shutdown_at_ms = min_i64(connection->shutdown_at_ms, h2_now(h2) + grace_ms);
    h2_timer_at(h2, connection->shutdown_at_ms);
    if (begun)
        return;
    /* Calls above this ID were not processed, so the client may retry them on another server. */
    int32_t last_id = nghttp2_session_get_last_proc_stream_id(h2->session);
    if (nghttp2_submit_goaway(h2->session, NGHTTP2_FLAG_NONE, last_id, NGHTTP2_NO_ERROR, NULL, 0) != 0)
        h2_end(h2, NGHTTP2_NO_ERROR, LAPSE_OK, "shut down");
    h2_wake(h2);
}

void *grpc_connection_owner(const struct grpc_connection *connection)
{
    return connection->owner;
}

const struct stream_peer *grpc_connection_peer(const struct grpc_connection *connection)
{
    return &connection->h2.peer;
}

struct stream *grpc_connection_stream(const struct grpc_connection *connection)
{
    return connection->h2.stream;
}

uint32_t grpc_connection_calls(const struct grpc_connection *connection)
{
    return connection->n_calls;
}

bool grpc_connection_is_caught_up(const struct grpc_connection *connection)
{
    return connection->h2.state == H2_OPEN && connection->h2.input.len == 0;
}

size_t grpc_connection_memory(const struct grpc_connection *connection)
{
    return connection->call_bytes + connection->h2.session_bytes + connection->h2.input.capacity;
}

void grpc_connection_set_urgent(struct grpc_connection *connection, bool is_urgent)
{
    connection->h2.is_urgent = is_urgent;
}
