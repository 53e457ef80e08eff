/* The lifecycle of one TLS connection. tls_internal.h shows its states.
 *
 *   libuv read -> input --BIO--> OpenSSL -> record -> on_data
 *   stream_write -> plain -> OpenSSL --BIO--> output -> uv_try_write, remainder -> uv_write
 *
 * OpenSSL never accesses the socket. A custom BIO reads ciphertext from `input` and writes it to the loop's `output`,
 * which is sent after each call into OpenSSL. Calls from the owner usually only record the request and mark the stream.
 * The loop does the work in tls_stream_service, so that no callback runs on the owner's stack. */
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <linux/sock_diag.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <openssl/err.h>

#include "base/clock.h"
#include "net/tcp_socket.h"

/* Default timeout for the peer's FIN after this side has sent its own. */
#define LINGER_MS 1000
/* Maximum buffer capacity that an urgent stream keeps while its queue is empty. */
#define KEEP_BYTES (256u * 1024)
/* Number of progress checks per stall timeout. A stall is thus detected within the timeout plus a quarter. */
#define STALL_STRIKES 4u
/* Maximum interval between checks of the peer certificate's expiry. The check is repeated because the wall clock may be
 * stepped. */
#define EXPIRY_CHECK_MS_MAX (60 * 1000)
/* Amount of output after which the socket's buffers are measured again. */
#define MEASURE_AFTER_BYTES (32u * 1024)

static void arm_timer(struct tls_stream *stream);
static void set_reading(struct tls_stream *stream);

/* --- Memory ------------------------------------------------------------------------------------------------------- */

static size_t measure_socket(const struct tls_stream *stream)
{
    uint32_t values[SK_MEMINFO_VARS] = {0};
    (void)getsockopt(tls_stream_socket(&stream->stream), SOL_SOCKET, SO_MEMINFO, values, &(socklen_t){sizeof values});
    return (size_t)values[SK_MEMINFO_WMEM_QUEUED] + values[SK_MEMINFO_RMEM_ALLOC];
}

size_t tls_stream_measure_memory(struct stream *stream, bool is_exact)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    const size_t new_output = tls->submitted - tls->submitted_at_measurement;
    const bool is_socket_empty = new_output == 0 && tls->socket_bytes == 0 && tls->reading;
    tls->is_measured = true;
    if (is_exact ? !is_socket_empty : new_output >= MEASURE_AFTER_BYTES) {
        tls->socket_bytes = measure_socket(tls);
        tls->submitted_at_measurement = tls->submitted;
    }
    return tls->socket_bytes + tls->held.capacity + tls->plain.capacity +
           uv_stream_get_write_queue_size((const uv_stream_t *)&tls->tcp);
}

/* Makes the close of the socket a reset if the kernel would otherwise keep more than the last record. */
static void discard_backlog(const struct tls_stream *stream)
{
    const struct linger reset = {.l_onoff = 1, .l_linger = 0};
    if (measure_socket(stream) > TLS_RECORD_BYTES)
        (void)setsockopt(tls_stream_socket(&stream->stream), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
}

/* --- Closing ------------------------------------------------------------------------------------------------------ */

static void tls_stream_handle_closed(struct tls_stream *stream)
{
    CHECK(stream->handles > 0);
    if (--stream->handles > 0 || stream->state != TLS_CLOSED)
        return;
    if (stream->stream.handler.on_close != NULL)
        stream->stream.handler.on_close(&stream->stream, &stream->close_reason);
    /* Remove the stream from the loop's queues. */
    if (stream->dirty)
        TAILQ_REMOVE(&stream->loop->dirty, stream, dirty_entry);
    stream->dirty = false;
    turns_cancel(&stream->loop->turns, &stream->input_turn);
    SSL_free(stream->ssl);
    tls_dial_free(stream->dial);
    free(stream->proxy_header);
    tls_identity_unref(stream->identity);
    buf_free(&stream->held);
    buf_free(&stream->plain);
    tls_loop_put(stream->loop);
    free(stream);
}

static void on_handle_closed(uv_handle_t *handle)
{
    tls_stream_handle_closed(handle->data);
}

static void close_handles(struct tls_stream *stream)
{
    CHECK(stream->state != TLS_CLOSED);
    if (stream->is_measured)
        discard_backlog(stream);
    stream->state = TLS_CLOSED;
    tls_pending_remove(stream);
    tls_handshakes_remove(stream);
    if (stream->dial != NULL)
        tls_dial_cancel(stream);
    if (stream->tcp.loop != NULL)
        uv_close((uv_handle_t *)&stream->tcp, on_handle_closed);
    uv_close((uv_handle_t *)&stream->timer, on_handle_closed);
}

void tls_stream_abort(struct tls_stream *stream, enum lapse_code code, const char *format, ...)
{
    if (stream->state == TLS_CLOSED)
        return;
    /* Health checks and certificate monitors disconnect during the handshake, with a FIN or a reset. */
    if (code == LAPSE_UNAVAILABLE && stream->state == TLS_HANDSHAKE && SSL_is_server(stream->ssl))
        code = LAPSE_CANCELLED;
    if (stream->close_reason.code == LAPSE_OK && stream->state < TLS_DRAINING && code != LAPSE_OK) {
        char message[LAPSE_ERROR_MESSAGE_SIZE];
        va_list args;
        va_start(args, format);
        (void)vsnprintf(message, sizeof message, format, args);
        va_end(args);
        (void)lapse_fail(&stream->close_reason, code, "%s", message);
    }
    close_handles(stream);
}

void tls_stream_reset(struct stream *stream, const struct lapse_error *cause)
{
    tls_stream_abort((struct tls_stream *)stream, cause->code, "%s", cause->message);
}

static void on_shutdown(uv_shutdown_t *request, int status)
{
    (void)request, (void)status; /* The stream closes later, on the peer's FIN, a reset or the linger timeout. */
}

/* Clears stale errors, which would otherwise be attributed to the next OpenSSL call. Peeking is cheaper than
 * clearing. */
static void clear_stale_errors(void)
{
    if (ERR_peek_error() != 0)
        ERR_clear_error();
}

/* --- Sending ------------------------------------------------------------------------------------------------------ */

struct write_request {
    uv_write_t write;
    struct tls_stream *stream;
    uint8_t bytes[];
};

static void on_written(uv_write_t *write, int status)
{
    struct write_request *request = CONTAINER_OF(write, struct write_request, write);
    struct tls_stream *stream = request->stream;
    free(request);
    if (stream->state == TLS_CLOSED)
        return;
    if (status < 0)
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "the connection to %s was lost: %s", stream->peer.address,
                         uv_strerror(status));
    else
        tls_loop_mark(stream);
}

static void watch_for_stall(struct tls_stream *stream)
{
    if (stream->stall_check != 0)
        return;
    stream->stall_moved = stream->submitted - uv_stream_get_write_queue_size((uv_stream_t *)&stream->tcp);
    stream->stall_strikes = 0;
    stream->stall_check = uv_now(stream->loop->loop) + stream->settings.stall_timeout_ms / STALL_STRIKES;
    arm_timer(stream);
}

static int write_remainder(struct tls_stream *stream, const uint8_t *bytes, size_t len)
{
    struct write_request *request = mem_alloc(sizeof *request + len);
    request->stream = stream;
    memcpy(request->bytes, bytes, len);
    uv_buf_t buffer = uv_buf_init((char *)request->bytes, (unsigned)len);
    int status = uv_write(&request->write, (uv_stream_t *)&stream->tcp, &buffer, 1, on_written);
    if (status < 0)
        free(request);
    else
        watch_for_stall(stream);
    return status;
}

/* Sends the output of the last OpenSSL call. It may close the stream. */
static void send_output(struct tls_stream *stream)
{
    struct buf *output = &stream->loop->output;
    size_t len = output->len;
    if (len == 0)
        return;
    uv_buf_t buffer = uv_buf_init((char *)output->data, (unsigned)len);
    int n = uv_try_write((uv_stream_t *)&stream->tcp, &buffer, 1);
    int status = n < 0 && n != UV_EAGAIN ? n : 0;
    size_t sent = n > 0 ? (size_t)n : 0;
    stream->submitted += len;
    if (status == 0 && sent < len)
        status = write_remainder(stream, output->data + sent, len - sent);
    buf_clear(output);
    if (status < 0)
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "the connection to %s was lost: %s", stream->peer.address,
                         uv_strerror(status));
}

/* Sends the final record (an alert or close_notify) and a FIN, and then waits for the peer's FIN. */
static void begin_lingering(struct tls_stream *stream, bool notify)
{
    buf_free(&stream->plain);
    buf_free(&stream->held);
    stream->plain_start = 0;
    if (notify)
        (void)SSL_shutdown(stream->ssl);
    ERR_clear_error();
    stream->state = TLS_LINGERING;
    send_output(stream);
    if (stream->state == TLS_CLOSED)
        return;
    stream->stall_check = stream->expiry_check = 0;
    tls_stream_set_deadline(stream, notify && stream->settings.linger_ms != 0 ? stream->settings.linger_ms : LINGER_MS);
    set_reading(stream);
    if (stream->state != TLS_CLOSED && uv_shutdown(&stream->shutdown, (uv_stream_t *)&stream->tcp, on_shutdown) != 0)
        tls_stream_abort(stream, LAPSE_OK, "gone");
}

static void fail_tls(struct tls_stream *stream)
{
    tls_explain(stream);
    begin_lingering(stream, false);
}

static size_t plain_len(const struct tls_stream *stream)
{
    return stream->plain.len - stream->plain_start;
}

static size_t tls_pending(const struct stream *stream)
{
    const struct tls_stream *tls = (const struct tls_stream *)stream;
    size_t queued = tls->state < TLS_HANDSHAKE ? 0 : uv_stream_get_write_queue_size((const uv_stream_t *)&tls->tcp);
    return plain_len(tls) + queued;
}

static bool is_socket_full(const struct tls_stream *stream)
{
    return uv_stream_get_write_queue_size((const uv_stream_t *)&stream->tcp) > 0;
}

/* Encrypts and sends one batch. Returns false if the stream has failed. */
static bool send_batch(struct tls_stream *stream, const uint8_t *bytes, size_t len)
{
    size_t written = 0;
    clear_stale_errors();
    if (SSL_write_ex(stream->ssl, bytes, len, &written) != 1) {
        fail_tls(stream);
        return false;
    }
    CHECK(written == len); /* The BIO accepts all bytes. */
    send_output(stream);
    return stream->state != TLS_CLOSED;
}

static void flush_plaintext(struct tls_stream *stream)
{
    size_t budget = LIMIT_STREAM_ITERATION_BYTES;
    while (plain_len(stream) > 0 && budget > 0 && !is_socket_full(stream)) {
        size_t len = plain_len(stream) < TLS_WRITE_BYTES ? plain_len(stream) : TLS_WRITE_BYTES;
        const uint8_t *bytes = stream->plain.data + stream->plain_start;
        stream->plain_start += len;
        if (!send_batch(stream, bytes, len))
            return;
        budget -= len < budget ? len : budget;
    }
    if (plain_len(stream) == 0) {
        if (stream->settings.urgent && stream->plain.capacity <= KEEP_BYTES)
            buf_clear(&stream->plain);
        else
            buf_free(&stream->plain); /* An idle stream holds no buffer. */
        stream->plain_start = 0;
    } else if (!is_socket_full(stream)) {
        tls_loop_mark(stream); /* Continue after the other streams have run. */
    }
}

static lapse_result may_write(const struct tls_stream *stream, size_t len)
{
    size_t pending = tls_pending(&stream->stream);
    if (stream->state != TLS_OPEN)
        return lapse_failed(LAPSE_FAILED_PRECONDITION);
    if (pending >= stream->settings.send_max || len > stream->settings.send_max - pending)
        return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    return lapse_ok();
}

static lapse_result tls_write(struct stream *stream, struct slice bytes)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    lapse_result allowed = may_write(tls, bytes.len);
    if (!lapse_is_ok(allowed) || bytes.len == 0)
        return allowed;
    /* Compact the buffer once more than half of it has been sent, which amortizes to one copy per byte. */
    if (tls->plain_start > tls->plain.len / 2) {
        buf_consume(&tls->plain, tls->plain_start);
        tls->plain_start = 0;
    }
    /* The buffer's maximum size is twice the send limit, so the new bytes fit even if sent bytes have not been removed
     * yet. */
    lapse_result result = buf_append(&tls->plain, bytes.data, bytes.len);
    if (!lapse_is_ok(result))
        return result;
    tls->above_mark = tls->above_mark || tls_pending(stream) >= LIMIT_STREAM_LOW_WATER;
    tls_loop_mark(tls);
    return lapse_ok();
}

/* Encrypts and sends directly if the queue is empty. A failure is reported through on_close, as for a queued write. */
static lapse_result tls_send(struct stream *stream, struct slice bytes)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    lapse_result allowed = may_write(tls, bytes.len);
    if (!lapse_is_ok(allowed) || bytes.len == 0)
        return allowed;
    if (plain_len(tls) > 0 || is_socket_full(tls) || bytes.len > TLS_WRITE_BYTES)
        return tls_write(stream, bytes);
    if (send_batch(tls, bytes.data, bytes.len))
        tls->above_mark = tls->above_mark || tls_pending(stream) >= LIMIT_STREAM_LOW_WATER;
    return lapse_ok();
}

/* --- Receiving ---------------------------------------------------------------------------------------------------- */

/* Decrypts records until the input is consumed, the owner pauses or closes the stream, or the time budget is
 * exhausted. */
static void read_records(struct tls_stream *stream)
{
    while (stream->state == TLS_OPEN && !stream->paused && tls_loop_has_time(stream) &&
           (stream->input.len > 0 || SSL_has_pending(stream->ssl))) {
        size_t len = 0;
        clear_stale_errors();
        if (SSL_read_ex(stream->ssl, stream->loop->record, TLS_RECORD_BYTES, &len) == 1) {
            send_output(stream);
            stream->iteration_bytes += len;
            if (stream->stream.handler.on_data != NULL)
                stream->stream.handler.on_data(&stream->stream, slice_of(stream->loop->record, len));
            turns_measure(&stream->loop->turns);
            continue;
        }
        int outcome = SSL_get_error(stream->ssl, 0);
        if (outcome == SSL_ERROR_ZERO_RETURN) {
            buf_clear(&stream->loop->output);
            tls_loop_exhaust_budget(stream);
            tls_stream_abort(stream, LAPSE_UNAVAILABLE, "%s closed the connection", stream->peer.address);
        } else if (outcome == SSL_ERROR_WANT_READ) {
            send_output(stream);
            return;
        } else {
            fail_tls(stream);
        }
    }
}

static bool alpn_agreed(struct tls_stream *stream)
{
    const unsigned char *name = NULL;
    unsigned len = 0;
    SSL_get0_alpn_selected(stream->ssl, &name, &len);
    if (len == 0 && stream->settings.foreign_clients)
        return true;
    return slice_equal(slice_of(name, len), slice_str(stream->settings.alpn));
}

static void become_open(struct tls_stream *stream)
{
    if (!alpn_agreed(stream)) {
        (void)lapse_fail(&stream->close_reason, LAPSE_UNAUTHENTICATED,
                         "%s did not negotiate the protocol (ALPN) %s; check the port", stream->peer.address,
                         stream->settings.alpn);
        begin_lingering(stream, true);
        return;
    }
    stream->state = TLS_OPEN;
    stream->stream.turns = stream->settings.urgent ? NULL : &stream->loop->turns;
    stream->stream.turn_owner = turns_owner(stream->peer.principal);
    tls_dial_free(stream->dial);
    stream->dial = NULL;
    if (stream->peer.principal[0] != '\0')
        stream->expiry_check = uv_now(stream->loop->loop);
    tls_stream_set_deadline(stream, stream->pending != NULL ? LIMIT_PENDING_CONNECTION_MS : 0);
    if (stream->stream.handler.on_open != NULL)
        stream->stream.handler.on_open(&stream->stream, &stream->peer);
}

static void step_handshake(struct tls_stream *stream)
{
    ERR_clear_error();
    int done = SSL_do_handshake(stream->ssl);
    int outcome = SSL_get_error(stream->ssl, done);
    if (done != 1 && outcome != SSL_ERROR_WANT_READ) {
        fail_tls(stream);
        return;
    }
    send_output(stream);
    if (done == 1 && stream->state == TLS_HANDSHAKE)
        become_open(stream);
}

/* Consumes the PROXY protocol header, if the listener expects one. Returns true once the client's own data follows. */
static bool read_proxy_header(struct tls_stream *stream)
{
    struct proxy_protocol_reader *reader = stream->proxy_header;
    if (reader == NULL || stream->input.len == 0)
        return reader == NULL;
    enum proxy_protocol_status status = proxy_protocol_read(reader, &stream->input);
    if (status == PROXY_PROTOCOL_REJECTED)
        tls_stream_abort(stream, LAPSE_UNAUTHENTICATED, "%s violated the PROXY protocol", stream->peer.address);
    if (status != PROXY_PROTOCOL_COMPLETE)
        return false;
    tls_address_print((struct sockaddr *)&reader->address, stream->peer.address, sizeof stream->peer.address);
    tls_pending_set_address(stream, (struct sockaddr *)&reader->address);
    free(reader);
    stream->proxy_header = NULL;
    return true;
}

/* Runs the cleartext exchange, if there is one. Returns true once TLS may begin. */
static bool run_cleartext_opening(struct tls_stream *stream)
{
    if (stream->opened || stream->settings.opening == NULL || !SSL_is_server(stream->ssl))
        return true;
    if (stream->input.len == 0)
        return false;
    enum tls_opening outcome = stream->settings.opening(&stream->stream, &stream->input, &stream->loop->output);
    stream->opened = outcome == TLS_OPENING_IS_OVER;
    CHECK(outcome != TLS_OPENING_CONTINUES || stream->input.len == 0);
    if (outcome == TLS_OPENING_REFUSED)
        begin_lingering(stream, false);
    else
        send_output(stream);
    return stream->opened && stream->state == TLS_HANDSHAKE; /* Sending the response may have closed the stream. */
}

/* Passes `input` to OpenSSL. The unconsumed bytes remain in stream->input. A handshake step is only queued unless
 * `is_step_due` is set, because its signatures must not delay the open streams of the loop. */
static void process_input(struct tls_stream *stream, struct slice input, bool is_step_due)
{
    stream->input = input;
    if (stream->state == TLS_HANDSHAKE && read_proxy_header(stream) && run_cleartext_opening(stream)) {
        if (is_step_due)
            step_handshake(stream);
        else if (stream->input.len > 0)
            tls_handshakes_add(stream);
    }
    if (stream->state == TLS_OPEN && tls_loop_has_time(stream)) {
        const bool is_new_turn =
            !stream->settings.urgent && turns_begin(&stream->loop->turns, stream->stream.turn_owner);
        read_records(stream);
        if (is_new_turn)
            turns_end(&stream->loop->turns);
    }
    if (stream->state > TLS_OPEN)
        stream->input.len = 0;
    if (stream->state == TLS_OPEN && stream->input.len > 0 && !stream->paused)
        tls_loop_queue(stream);
}

static void process_held_input(struct tls_stream *stream, bool is_step_due)
{
    size_t had = stream->held.len;
    process_input(stream, buf_slice(&stream->held), is_step_due);
    if (stream->held.len == had) /* Closing the stream may have freed the buffer. */
        buf_consume(&stream->held, had - stream->input.len);
    if (stream->held.len == 0)
        buf_free(&stream->held);
    stream->input = slice_of(NULL, 0);
}

/* Provides no buffer while earlier input is held. libuv then reads nothing, and calls on_read with an error. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    struct tls_stream *stream = handle->data;
    (void)suggested;
    *buffer = uv_buf_init((char *)stream->loop->input, stream->held.len == 0 ? TLS_READ_BYTES : 0);
}

static void on_end_of_file(struct tls_stream *stream, int status)
{
    const char *address = stream->peer.address;
    if (stream->state == TLS_OPEN)
        tls_loop_exhaust_budget(stream);
    if (status != UV_EOF)
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "the connection to %s was lost: %s", address, uv_strerror(status));
    else if (stream->state == TLS_HANDSHAKE)
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "%s closed the connection during the TLS handshake", address);
    else
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "%s closed the connection", address);
}

static void on_read(uv_stream_t *tcp, ssize_t n, const uv_buf_t *buffer)
{
    struct tls_stream *stream = tcp->data;
    if (stream->held.len > 0) {
        /* More input or a close has arrived. libuv reports it again when the stream resumes reading. */
        CHECK(n < 0);
        set_reading(stream);
        return;
    }
    if (n == 0)
        return;
    stream->has_sent_data = stream->has_sent_data || n > 0;
    if (n < 0) {
        stream->end = (int)n;
        if (stream->state == TLS_OPEN && !tls_loop_has_time(stream))
            tls_loop_queue(stream);
        else
            on_end_of_file(stream, stream->end);
        return;
    }
    if (stream->state > TLS_OPEN)
        return; /* The stream is closing, so input is read only to detect the peer's FIN. */
    if (stream->iteration != stream->loop->iteration) {
        stream->iteration = stream->loop->iteration;
        stream->iteration_bytes = 0;
    }
    process_input(stream, slice_of(buffer->base, (size_t)n), false);
    lapse_result result = buf_append(&stream->held, stream->input.data, stream->input.len);
    CHECK(lapse_is_ok(result)); /* The buffer holds at most one read. */
    stream->input = slice_of(NULL, 0);
    if (stream->state == TLS_OPEN && stream->iteration_bytes >= LIMIT_STREAM_ITERATION_BYTES) {
        stream->is_throttled = true;
        tls_loop_mark(stream);
    }
    /* A queued stream keeps polling its socket until more input arrives. When thousands of peers each send one message,
     * stopping and restarting every stream would double the system calls. */
    if (stream->held.len == 0 || !turn_is_waiting(&stream->input_turn))
        set_reading(stream);
}

static bool wants_reading(const struct tls_stream *stream)
{
    switch (stream->state) {
    case TLS_HANDSHAKE:
        return stream->held.len == 0;
    case TLS_OPEN:
        return stream->held.len == 0 && !stream->paused && !stream->is_throttled;
    case TLS_DRAINING:
    case TLS_LINGERING:
        return true;
    default:
        return false;
    }
}

/* Starts or stops reading from the socket according to the stream's state. No other function starts or stops
 * reading. */
static void set_reading(struct tls_stream *stream)
{
    bool wanted = wants_reading(stream);
    if (wanted == stream->reading || stream->state == TLS_CLOSED)
        return;
    stream->reading = wanted;
    int status = wanted ? uv_read_start((uv_stream_t *)&stream->tcp, on_alloc, on_read)
                        : uv_read_stop((uv_stream_t *)&stream->tcp);
    if (status != 0)
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "the connection to %s was lost: %s", stream->peer.address,
                         uv_strerror(status));
}

static void tls_pause_reading(struct stream *stream, bool paused)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    tls->paused = paused;
    if (tls->state == TLS_OPEN)
        tls_loop_mark(tls);
}

/* --- Iterations and deadlines ------------------------------------------------------------------------------------- */

static void drain_stream(struct tls_stream *stream)
{
    if (stream->close_reason.code == LAPSE_OK)
        flush_plaintext(stream);
    if (stream->state != TLS_DRAINING)
        return;
    if (stream->close_reason.code != LAPSE_OK || (plain_len(stream) == 0 && !is_socket_full(stream)))
        begin_lingering(stream, true);
    else
        set_reading(stream);
}

void tls_stream_service(struct tls_stream *stream)
{
    if (stream->state == TLS_DRAINING) {
        drain_stream(stream);
        return;
    }
    if (stream->state != TLS_OPEN)
        return;
    stream->is_throttled = false;
    if (stream->held.len > 0 && !stream->paused)
        process_held_input(stream, false);
    if (stream->state == TLS_OPEN)
        flush_plaintext(stream);
    if (stream->state == TLS_OPEN && stream->above_mark && tls_pending(&stream->stream) < LIMIT_STREAM_LOW_WATER) {
        stream->above_mark = false;
        if (stream->stream.handler.on_drain != NULL)
            stream->stream.handler.on_drain(&stream->stream);
    }
    set_reading(stream);
}

static void run_input_turn(struct turn *turn)
{
    struct tls_stream *stream = CONTAINER_OF(turn, struct tls_stream, input_turn);
    if (stream->end != 0 && stream->state != TLS_CLOSED)
        on_end_of_file(stream, stream->end);
    if (stream->state != TLS_OPEN || stream->paused)
        return;
    if (stream->held.len > 0)
        process_held_input(stream, false);
    set_reading(stream);
}

void tls_stream_step_handshake(struct tls_stream *stream)
{
    process_held_input(stream, true);
    set_reading(stream);
}

static void on_phase_deadline(struct tls_stream *stream)
{
    stream->phase_deadline = 0;
    if (stream->state <= TLS_CONNECTING) {
        tls_dial_timed_out(stream);
    } else if (stream->state == TLS_OPEN) {
        (void)lapse_fail(&stream->close_reason, LAPSE_DEADLINE_EXCEEDED,
                         "%s (%s) was not authorized within %u ms; check that the principal has a role",
                         stream->peer.address, stream->peer.principal, LIMIT_PENDING_CONNECTION_MS);
        begin_lingering(stream, true);
    } else if (stream->state == TLS_DRAINING) {
        tls_stream_abort(stream, LAPSE_OK, "gone");
    } else {
        tls_stream_abort(stream, LAPSE_DEADLINE_EXCEEDED, "%s did not finish the TLS handshake within %u ms",
                         stream->peer.address, stream->settings.handshake_timeout_ms);
    }
}

static void on_stall_check(struct tls_stream *stream)
{
    size_t moved = stream->submitted - uv_stream_get_write_queue_size((uv_stream_t *)&stream->tcp);
    stream->stall_check = 0;
    if (!is_socket_full(stream))
        return;
    unsigned strikes = moved == stream->stall_moved ? stream->stall_strikes + 1 : 0;
    if (strikes >= STALL_STRIKES) {
        if (stream->state == TLS_DRAINING)
            (void)lapse_fail(&stream->close_reason, LAPSE_DEADLINE_EXCEEDED,
                             "%s stopped reading before all queued data was sent", stream->peer.address);
        tls_stream_abort(stream, LAPSE_DEADLINE_EXCEEDED, "sending to %s timed out: it read no data for %u ms",
                         stream->peer.address, stream->settings.stall_timeout_ms);
        return;
    }
    watch_for_stall(stream);
    stream->stall_strikes = strikes;
}

static void on_expiry_check(struct tls_stream *stream)
{
    int64_t left_ms = stream->peer.validity.until_s * 1000 - tls_time_ms();
    if (stream->state != TLS_OPEN) {
        /* The stream is closing. Clear the deadline, which would otherwise make the timer fire endlessly. */
        stream->expiry_check = 0;
    } else if (left_ms <= 0) {
        const struct validity_name name = validity_name_certificate(stream->peer.validity.ca);
        (void)lapse_fail(&stream->close_reason, LAPSE_UNAUTHENTICATED, "%s of %s has expired; %s",
                         stream->peer.login ? "the login" : name.text, stream->peer.address,
                         stream->peer.login ? "log in again on that host" : "issue a new one for that host");
        begin_lingering(stream, true);
    } else {
        uint64_t wait = left_ms < EXPIRY_CHECK_MS_MAX ? (left_ms > 0 ? (uint64_t)left_ms : 1) : EXPIRY_CHECK_MS_MAX;
        stream->expiry_check = uv_now(stream->loop->loop) + wait;
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct tls_stream *stream = timer->data;
    uint64_t now = uv_now(stream->loop->loop);
    if (stream->phase_deadline != 0 && now >= stream->phase_deadline)
        on_phase_deadline(stream);
    if (stream->state != TLS_CLOSED && stream->stall_check != 0 && now >= stream->stall_check)
        on_stall_check(stream);
    if (stream->state != TLS_CLOSED && stream->expiry_check != 0 && now >= stream->expiry_check)
        on_expiry_check(stream);
    arm_timer(stream);
}

static uint64_t earlier_deadline(uint64_t a, uint64_t b)
{
    return a == 0 || (b != 0 && b < a) ? b : a;
}

static void arm_timer(struct tls_stream *stream)
{
    if (stream->state == TLS_CLOSED)
        return;
    uint64_t now = uv_now(stream->loop->loop);
    uint64_t due =
        earlier_deadline(earlier_deadline(stream->phase_deadline, stream->stall_check), stream->expiry_check);
    int status = due == 0 ? uv_timer_stop(&stream->timer)
                          : uv_timer_start(&stream->timer, on_timer, due > now ? due - now : 0, 0);
    CHECK(status == 0);
}

void tls_stream_set_deadline(struct tls_stream *stream, uint64_t delay_ms)
{
    /* uv_now may date from the start of the loop iteration, so a deadline based on it could already have passed. */
    uv_update_time(stream->loop->loop);
    stream->phase_deadline = delay_ms == 0 ? 0 : uv_now(stream->loop->loop) + delay_ms;
    arm_timer(stream);
}

/* --- Setup -------------------------------------------------------------------------------------------------------- */

static void tls_close(struct stream *stream, const struct lapse_error *cause)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    if (tls->state >= TLS_DRAINING)
        return;
    if (cause != NULL && cause->code != LAPSE_OK)
        tls->close_reason = *cause;
    if (tls->state == TLS_OPEN) {
        tls->state = TLS_DRAINING;
        buf_free(&tls->held);
        if (tls->settings.drain_timeout_ms != 0)
            tls_stream_set_deadline(tls, tls->settings.drain_timeout_ms);
        tls_loop_mark(tls);
    } else {
        close_handles(tls);
    }
}

static const struct stream_ops tls_ops = {tls_write, tls_pending, tls_pause_reading, tls_close, tls_send};

void tls_stream_probe_after(struct stream *stream, uint32_t ms)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    if (stream != NULL && stream->ops == &tls_ops && tls->state == TLS_OPEN && ms > tls->settings.stall_timeout_ms / 2)
        tls_stream_tune(tls, ms + 999, ms + 999 + tls->settings.stall_timeout_ms / 2);
}

int tls_stream_socket(const struct stream *stream)
{
    const struct tls_stream *tls = (const struct tls_stream *)stream;
    uv_os_fd_t fd = -1;
    if (tls->dial != NULL && tls->tcp.loop == NULL)
        return tls_dial_socket(tls->dial);
    (void)uv_fileno((const uv_handle_t *)&tls->tcp, &fd);
    return fd;
}

bool tls_stream_is_caught_up(const struct stream *stream)
{
    const struct tls_stream *tls = (const struct tls_stream *)stream;
    struct pollfd socket = {.fd = tls_stream_socket(stream), .events = POLLIN};
    return tls->state == TLS_OPEN && tls->held.len == 0 && tls->end == 0 && poll(&socket, 1, 0) == 0;
}

int64_t tls_stream_input_age_ms(const struct stream *stream)
{
    return tcp_socket_input_age_ms(tls_stream_socket(stream));
}

struct tls_stream *tls_stream_new(uv_loop_t *loop, struct tls_identity *identity, const struct tls_settings *settings,
                                  bool server)
{
    struct tls_stream *stream = mem_calloc(1, sizeof *stream);
    stream->stream.ops = &tls_ops;
    stream->state = server ? TLS_HANDSHAKE : TLS_RESOLVING;
    stream->loop = tls_loop_get(loop);
    stream->identity = tls_identity_ref(identity);
    stream->settings = *settings;
    /* A client's first step with input follows its own ClientHello. */
    stream->step_kind = server ? TLS_STEP_NEW : TLS_STEP_RESPONDED;
    stream->has_responded = !server;
    stream->input_turn.run = run_input_turn;
    buf_init(&stream->held, 2 * TLS_READ_BYTES);
    buf_init(&stream->plain, 2 * settings->send_max);
    tls_stream_attach_ssl(stream, server);
    CHECK(uv_timer_init(loop, &stream->timer) == 0);
    stream->timer.data = stream;
    stream->tcp.data = stream;
    stream->handles = 1;
    return stream;
}

void tls_stream_start(struct tls_stream *stream)
{
    stream->state = TLS_HANDSHAKE;
    tls_stream_set_deadline(stream, stream->settings.handshake_timeout_ms);
    set_reading(stream);
    if (stream->state == TLS_HANDSHAKE && !SSL_is_server(stream->ssl))
        process_input(stream, slice_of(NULL, 0), true); /* Send the ClientHello. */
}
