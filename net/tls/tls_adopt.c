#include "net/tls/tls_adopt.h"

#include <stdlib.h>

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "base/check.h"

#define INPUT_BYTES (16u * 1024)

/* States of the stream:
 *
 *   OPEN --stream_close--> CLOSING (sends the queued bytes) --> CLOSED
 *     \--------------an error, or the peer closes----------------^
 */
enum adopted_state { ADOPTED_OPEN, ADOPTED_CLOSING, ADOPTED_CLOSED };

struct adopted {
    struct stream stream; /* Must be the first member. */
    enum adopted_state state;
    SSL *ssl;
    void (*release)(void *arg);
    void *arg;
    uv_poll_t poll;
    uv_idle_t deferred; /* Active while there is work that no socket event will trigger. */
    uint8_t handles;
    struct buf out;
    bool full; /* The socket's send buffer is full. */
    bool paused, above_mark;
    struct lapse_error close_reason;
};

static void service_stream(struct adopted *adopted);

static struct adopted *of_stream(const struct stream *stream)
{
    return (struct adopted *)stream;
}

static void on_deferred(uv_idle_t *deferred)
{
    CHECK(uv_idle_stop(deferred) == 0);
    service_stream(deferred->data);
}

static void schedule_deferred(struct adopted *adopted)
{
    CHECK(uv_idle_start(&adopted->deferred, on_deferred) == 0);
}

/* --- Closing ------------------------------------------------------------------------------------------------------ */

static void on_handle_closed(uv_handle_t *handle)
{
    struct adopted *adopted = handle->data;
    if (--adopted->handles > 0)
        return;
    adopted->release(adopted->arg);
    if (adopted->stream.handler.on_close != NULL)
        adopted->stream.handler.on_close(&adopted->stream, &adopted->close_reason);
    buf_free(&adopted->out);
    free(adopted);
}

static void close_handles(struct adopted *adopted, const char *reason)
{
    if (adopted->state == ADOPTED_CLOSED)
        return;
    if (adopted->close_reason.code == LAPSE_OK && adopted->state != ADOPTED_CLOSING)
        (void)lapse_fail(&adopted->close_reason, LAPSE_UNAVAILABLE, "%s", reason);
    adopted->state = ADOPTED_CLOSED;
    uv_close((uv_handle_t *)&adopted->poll, on_handle_closed);
    uv_close((uv_handle_t *)&adopted->deferred, on_handle_closed);
}

/* --- Reading and writing ------------------------------------------------------------------------------------------ */

/* Returns true if an OpenSSL call succeeded. Otherwise the stream must wait for the socket or has been closed. */
static bool check_io_result(struct adopted *adopted, int outcome)
{
    int reason = SSL_get_error(adopted->ssl, outcome);
    if (outcome > 0)
        return true;
    if (reason == SSL_ERROR_WANT_WRITE)
        adopted->full = true;
    else if (reason != SSL_ERROR_WANT_READ)
        close_handles(adopted,
                      reason == SSL_ERROR_ZERO_RETURN ? "the peer closed the stream" : "the connection was lost");
    return false;
}

static void flush_output(struct adopted *adopted)
{
    adopted->full = false;
    while (adopted->out.len > 0 && !adopted->full && adopted->state != ADOPTED_CLOSED) {
        ERR_clear_error();
        int len = adopted->out.len < INPUT_BYTES ? (int)adopted->out.len : (int)INPUT_BYTES;
        int n = SSL_write(adopted->ssl, adopted->out.data, len);
        if (!check_io_result(adopted, n))
            return;
        buf_consume(&adopted->out, (size_t)n);
    }
    if (adopted->out.len == 0)
        buf_free(&adopted->out); /* An idle stream holds no buffer. */
}

/* Reads one record, so that other streams can run. It schedules another step, because data that OpenSSL has buffered
 * causes no socket event. */
static void receive_record(struct adopted *adopted)
{
    uint8_t input[INPUT_BYTES];
    if (adopted->state != ADOPTED_OPEN || adopted->paused)
        return;
    ERR_clear_error();
    int n = SSL_read(adopted->ssl, input, sizeof input);
    if (!check_io_result(adopted, n))
        return;
    schedule_deferred(adopted);
    if (adopted->stream.handler.on_data != NULL)
        adopted->stream.handler.on_data(&adopted->stream, slice_of(input, (size_t)n));
}

static void on_ready(uv_poll_t *poll, int status, int events)
{
    (void)events;
    if (status < 0)
        close_handles(poll->data, "the connection was lost");
    else
        service_stream(poll->data);
}

static void service_stream(struct adopted *adopted)
{
    flush_output(adopted);
    receive_record(adopted);
    if (adopted->state == ADOPTED_CLOSING && adopted->out.len == 0)
        close_handles(adopted, "");
    if (adopted->above_mark && adopted->out.len < LIMIT_STREAM_LOW_WATER && adopted->state == ADOPTED_OPEN) {
        adopted->above_mark = false;
        if (adopted->stream.handler.on_drain != NULL)
            adopted->stream.handler.on_drain(&adopted->stream);
    }
    /* Do not poll for input while reading is paused, because the socket would stay readable and the loop would spin. */
    int events =
        (adopted->state == ADOPTED_OPEN && !adopted->paused ? UV_READABLE : 0) | (adopted->full ? UV_WRITABLE : 0);
    if (adopted->state != ADOPTED_CLOSED)
        CHECK((events == 0 ? uv_poll_stop(&adopted->poll) : uv_poll_start(&adopted->poll, events, on_ready)) == 0);
}

/* --- Stream operations -------------------------------------------------------------------------------------------- */

static lapse_result adopted_write(struct stream *stream, struct slice bytes)
{
    struct adopted *adopted = of_stream(stream);
    if (adopted->state != ADOPTED_OPEN)
        return lapse_failed(LAPSE_FAILED_PRECONDITION);
    lapse_result result = buf_append(&adopted->out, bytes.data, bytes.len);
    if (!lapse_is_ok(result))
        return result;
    adopted->above_mark = adopted->above_mark || adopted->out.len >= LIMIT_STREAM_LOW_WATER;
    schedule_deferred(adopted);
    return result;
}

static size_t adopted_pending(const struct stream *stream)
{
    return of_stream(stream)->out.len;
}

static void adopted_pause_reading(struct stream *stream, bool paused)
{
    struct adopted *adopted = of_stream(stream);
    adopted->paused = paused;
    if (adopted->state == ADOPTED_OPEN)
        schedule_deferred(adopted);
}

static void adopted_close(struct stream *stream, const struct lapse_error *cause)
{
    struct adopted *adopted = of_stream(stream);
    if (adopted->state >= ADOPTED_CLOSING)
        return;
    if (cause != NULL)
        adopted->close_reason = *cause;
    adopted->state = ADOPTED_CLOSING;
    if (cause != NULL && cause->code != LAPSE_OK)
        close_handles(adopted, "");
    else
        schedule_deferred(adopted);
}

static const struct stream_ops ops = {adopted_write, adopted_pending, adopted_pause_reading, adopted_close, NULL};

lapse_result tls_adopt(uv_loop_t *loop, void *ssl, int fd, void (*release)(void *arg), void *arg,
                       struct stream_handler handler, void *owner, struct stream **stream, struct lapse_error *error)
{
    struct adopted *adopted = mem_calloc(1, sizeof *adopted);
    int status = uv_poll_init(loop, &adopted->poll, fd);
    if (status != 0) {
        free(adopted);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot use the socket: %s", uv_strerror(status));
    }
    CHECK(uv_idle_init(loop, &adopted->deferred) == 0);
    adopted->stream.ops = &ops;
    adopted->ssl = ssl;
    adopted->release = release;
    adopted->arg = arg;
    adopted->handles = 2;
    adopted->poll.data = adopted->deferred.data = adopted;
    buf_init(&adopted->out, LIMIT_STREAM_SEND);
    (void)SSL_set_mode(ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    stream_set_handler(&adopted->stream, handler, owner);
    schedule_deferred(adopted);
    *stream = &adopted->stream;
    return lapse_ok();
}
