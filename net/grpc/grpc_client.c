/* The client's connection: HTTP/2 callbacks, one timer for the deadlines of all requests, and keepalive. grpc_request.c
 * implements the requests. While calls are open, an idle server is sent a PING, and the connection is closed if the
 * PING times out. */
#include "net/grpc/grpc_client.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "net/grpc/grpc_request.h"
#include "net/grpc/limits.h"

/* Flow control windows. They are large because snapshots and pages have megabytes. No memory is allocated before data
 * arrives. */
#define CLIENT_STREAM_WINDOW (4u * 1024 * 1024)
#define CLIENT_CONNECTION_WINDOW (16u * 1024 * 1024)
/* The largest message plus its envelope. */
#define CLIENT_MESSAGE_IN (LIMIT_MESSAGE_OUT + 1024u)
#define CLIENT_KEEPALIVE_MS 2000u

static struct grpc_channel *of_h2(struct h2 *h2)
{
    return CONTAINER_OF(h2, struct grpc_channel, h2);
}

static struct grpc_request *request_of(nghttp2_session *session, int32_t stream_id)
{
    return nghttp2_session_get_stream_user_data(session, stream_id);
}

/* --- HTTP/2 callbacks --------------------------------------------------------------------------------------------- */

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
                     const uint8_t *value, size_t value_len, uint8_t flags, void *user_data)
{
    struct grpc_channel *channel = user_data;
    (void)flags;
    int result = h2_count_header(&channel->h2, name_len, value_len);
    struct grpc_request *request = request_of(session, frame->hd.stream_id);
    if (result == 0 && request != NULL)
        grpc_request_on_header(request, slice_of(name, name_len), slice_of(value, value_len));
    return result;
}

static int on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *user_data)
{
    struct grpc_channel *channel = user_data;
    (void)session;
    if (frame->hd.type == NGHTTP2_GOAWAY) {
        channel->goaway = true; /* Report the GOAWAY in on_deferred, after nghttp2 has closed the refused streams. */
        h2_wake(&channel->h2);
    }
    return 0;
}

static int on_data_chunk(nghttp2_session *session, uint8_t flags, int32_t stream_id, const uint8_t *data, size_t len,
                         void *user_data)
{
    struct grpc_request *request = request_of(session, stream_id);
    (void)flags, (void)user_data;
    /* Always reopen the connection's window, so that one paused reader does not block the others. */
    int result = nghttp2_session_consume_connection(session, len);
    if (request != NULL)
        grpc_request_on_data(request, slice_of(data, len));
    return result;
}

static int on_stream_closed(nghttp2_session *session, int32_t stream_id, uint32_t error_code, void *user_data)
{
    struct grpc_request *request = request_of(session, stream_id);
    (void)user_data;
    if (request != NULL)
        grpc_request_on_stream_closed(request, error_code);
    return 0;
}

static int on_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *header, size_t len,
                        nghttp2_data_source *source, void *user_data)
{
    struct grpc_channel *channel = user_data;
    struct grpc_request *request = request_of(session, frame->hd.stream_id);
    (void)source;
    CHECK(request != NULL); /* on_read has just returned data for this request. */
    grpc_outbox_send(&request->outbox, &channel->h2, header, len);
    grpc_request_on_data_sent(request);
    return h2_put_done(&channel->h2);
}

static void set_callbacks(nghttp2_session_callbacks *callbacks)
{
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_recv);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, on_send_data);
}

/* --- Channel ------------------------------------------------------------------------------------------------------ */

static void on_frame_sent(struct h2 *h2, const nghttp2_frame *frame)
{
    if (frame->hd.type != NGHTTP2_HEADERS)
        return;
    struct grpc_request *request = request_of(h2->session, frame->hd.stream_id);
    if (request != NULL)
        request->headers_sent = true;
}

static void on_open(struct h2 *h2)
{
    struct grpc_channel *channel = of_h2(h2);
    if (channel->handler.on_open != NULL)
        channel->handler.on_open(channel, &h2->peer);
}

static void end_all_requests(struct h2 *h2)
{
    struct grpc_channel *channel = of_h2(h2);
    const char *reason = h2->close_reason.message[0] == '\0' ? "the connection was closed" : h2->close_reason.message;
    while (!LIST_EMPTY(&channel->requests)) {
        struct grpc_request *request = LIST_FIRST(&channel->requests);
        grpc_request_end(request, request->cancelled ? LAPSE_CANCELLED : LAPSE_UNAVAILABLE, reason);
    }
}

/* Returns whether the timer fires in the second half of the keepalive interval that the last input has started. */
static bool is_keepalive_timer_recent(const struct grpc_channel *channel)
{
    const int64_t after_ms = channel->h2.timer_at_ms - channel->h2.last_input_ms;
    return after_ms > channel->options.keepalive_ms / 2 && after_ms <= channel->options.keepalive_ms;
}

static void on_deferred(struct h2 *h2)
{
    struct grpc_channel *channel = of_h2(h2);
    if ((channel->goaway || channel->is_exhausted) && !channel->goaway_reported) {
        channel->goaway_reported = true;
        if (channel->handler.on_goaway != NULL)
            channel->handler.on_goaway(channel);
    }
    /* Requests that become due during this loop wait for the next call of on_deferred, so that the loop terminates. */
    struct grpc_due_list due = channel->due;
    SLIST_INIT(&channel->due);
    while (!SLIST_EMPTY(&due)) {
        struct grpc_request *request = SLIST_FIRST(&due);
        SLIST_REMOVE_HEAD(&due, due_link);
        request->due = false;
        grpc_request_run_deferred(request);
    }
    /* The calls can be retried elsewhere while the closing stream still waits for an unresponsive server. */
    if (h2->state == H2_ENDING)
        end_all_requests(h2);
    /* Received input has postponed the next keepalive PING. If there is only one request, move the timer to avoid a
     * needless wake-up. Frequent input moves it only twice per keepalive interval. */
    if (channel->n_requests == 1 && LIST_FIRST(&channel->requests)->deadline_ms == INT64_MAX &&
        channel->ping_sent_ms == INT64_MAX && !is_keepalive_timer_recent(channel))
        h2_timer_set(h2, h2->last_input_ms + channel->options.keepalive_ms);
}

static bool is_ping_outstanding(const struct grpc_channel *channel)
{
    return channel->ping_sent_ms != INT64_MAX && channel->h2.last_input_ms < channel->ping_sent_ms;
}

static int64_t keep_alive(struct grpc_channel *channel, int64_t now_ms)
{
    int64_t quiet_until_ms = channel->h2.last_input_ms + channel->options.keepalive_ms;
    if (channel->n_requests == 0)
        return INT64_MAX;
    if (!is_ping_outstanding(channel)) {
        channel->ping_sent_ms = INT64_MAX;
        if (quiet_until_ms > now_ms)
            return quiet_until_ms;
        (void)nghttp2_submit_ping(channel->h2.session, NGHTTP2_FLAG_NONE, NULL);
        h2_wake(&channel->h2);
        channel->ping_sent_ms = now_ms;
        channel->ping_is_late = false;
        if (channel->handler.on_ping != NULL)
            channel->handler.on_ping(channel);
    }
    int64_t dead_ms = channel->ping_sent_ms + channel->options.keepalive_timeout_ms;
    if (dead_ms > now_ms)
        return dead_ms;
    /* The acknowledgement may have arrived while this loop was busy, so poll the socket once more before timing out. */
    if (channel->ping_is_late)
        h2_end(&channel->h2, NGHTTP2_NO_ERROR, LAPSE_UNAVAILABLE,
               "the server did not respond to a keepalive PING in time");
    channel->ping_is_late = true;
    return now_ms + 1;
}

/* Returns a request whose deadline has expired. If there is none, returns NULL and lowers `*next_ms` to the earliest
 * deadline. */
static struct grpc_request *find_expired_request(struct grpc_channel *channel, int64_t now_ms, int64_t *next_ms)
{
    struct grpc_request *request;
    LIST_FOREACH (request, &channel->requests, link) {
        if (request->deadline_ms <= now_ms)
            return request;
        if (request->deadline_ms < *next_ms)
            *next_ms = request->deadline_ms;
    }
    return NULL;
}

static int64_t on_timer(struct h2 *h2, int64_t now_ms)
{
    struct grpc_channel *channel = of_h2(h2);
    if (h2->state != H2_OPEN)
        return INT64_MAX;
    int64_t next_ms = keep_alive(channel, now_ms);
    struct grpc_request *expired = NULL;
    /* Restart the search each time, because on_end may start and finish other requests. */
    while ((expired = find_expired_request(channel, now_ms, &next_ms)) != NULL)
        grpc_request_end(expired, LAPSE_DEADLINE_EXCEEDED, "the deadline passed before the server responded");
    return next_ms;
}

static void on_freed(struct h2 *h2)
{
    struct grpc_channel *channel = of_h2(h2);
    if (channel->handler.on_close != NULL)
        channel->handler.on_close(channel, &h2->close_reason);
    free((char *)channel->options.authority);
    free(channel);
}

static const struct h2_role client_role = {
    .set_callbacks = set_callbacks,
    .on_open = on_open,
    .on_deferred = on_deferred,
    .on_timer = on_timer,
    .on_down = end_all_requests,
    .on_freed = on_freed,
    .on_frame_sent = on_frame_sent,
};

struct grpc_channel *grpc_channel_new(uv_loop_t *loop, struct stream *stream,
                                      const struct grpc_channel_options *options,
                                      const struct grpc_channel_handler *handler, void *owner)
{
    struct grpc_channel *channel = mem_calloc(1, sizeof *channel);
    channel->handler = *handler;
    channel->owner = owner;
    channel->ping_sent_ms = INT64_MAX;
    channel->options = *options;
    channel->options.authority = mem_strdup(options->authority);
    channel->options.message_in_max = or_default(options->message_in_max, CLIENT_MESSAGE_IN);
    channel->options.keepalive_ms = or_default(options->keepalive_ms, CLIENT_KEEPALIVE_MS);
    channel->options.keepalive_timeout_ms = or_default(options->keepalive_timeout_ms, CLIENT_KEEPALIVE_MS);
    const struct h2_config config = {
        .server = false,
        .streams_max = 0, /* Servers do not open streams. */
        .stream_window = CLIENT_STREAM_WINDOW,
        .connection_window = CLIENT_CONNECTION_WINDOW,
        .header_bytes_max = LIMIT_HEADER_BYTES,
        .frames_per_second = LIMIT_CONTROL_FRAMES_PER_SECOND,
        /* The limit on stream resets is high, because a busy server may refuse every call that is sent within a
         * second. */
        .resets_per_second = 10 * LIMIT_CONTROL_FRAMES_PER_SECOND,
    };
    h2_init(&channel->h2, loop, stream, &client_role, &config);
    return channel;
}

bool grpc_channel_is_ready(const struct grpc_channel *channel)
{
    const struct h2 *h2 = &channel->h2;
    return h2->state == H2_OPEN && !channel->goaway && !channel->is_exhausted &&
           channel->n_requests <
               nghttp2_session_get_remote_settings(h2->session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

bool grpc_channel_is_exhausted(const struct grpc_channel *channel)
{
    return channel->is_exhausted;
}

void grpc_channel_set_keepalive(struct grpc_channel *channel, uint32_t keepalive_ms, uint32_t timeout_ms)
{
    channel->options.keepalive_ms = keepalive_ms;
    channel->options.keepalive_timeout_ms = timeout_ms;
}

int64_t grpc_channel_ping_age_ms(const struct grpc_channel *channel)
{
    return is_ping_outstanding(channel) ? h2_now(&channel->h2) - channel->ping_sent_ms : 0;
}

void grpc_channel_close(struct grpc_channel *channel)
{
    h2_end(&channel->h2, NGHTTP2_NO_ERROR, LAPSE_OK, "the connection was closed locally");
}

lapse_result grpc_channel_call(struct grpc_channel *channel, const char *path, const char *trace, struct slice message,
                               bool more, int64_t timeout_ms, const struct grpc_request_handler *handler, void *owner,
                               struct grpc_request **request)
{
    if (!grpc_channel_is_ready(channel))
        return lapse_failed(LAPSE_UNAVAILABLE);
    uv_update_time(channel->h2.loop); /* Measure the deadline from now, not from the loop's cached time. */
    struct grpc_request *created = grpc_request_new(channel, handler, owner);
    lapse_result result = grpc_request_submit(created, path, trace, message, more, timeout_ms);
    if (!lapse_is_ok(result)) {
        grpc_request_free(created);
        return result;
    }
    /* A client uses the odd stream IDs. The submission has scheduled on_deferred, which reports the exhaustion. */
    channel->is_exhausted = (uint32_t)created->stream_id / 2 + 1 >= LIMIT_CALLS_PER_CONNECTION;
    struct h2 *h2 = &channel->h2;
    if (timeout_ms >= 0) {
        created->deadline_ms = h2_now(h2) + timeout_ms;
        h2_timer_at(h2, created->deadline_ms);
    }
    h2_timer_at(h2, h2_now(h2) + channel->options.keepalive_ms);
    if (request != NULL)
        *request = created;
    return lapse_ok();
}

struct stream *grpc_channel_stream(const struct grpc_channel *channel)
{
    return channel->h2.stream;
}

void *grpc_channel_owner(const struct grpc_channel *channel)
{
    return channel->owner;
}
