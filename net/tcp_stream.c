/* The writes of one loop iteration are collected in `out`, and an idle handle sends them with one uv_try_write. Bytes
 * that the kernel does not accept move to `in_flight` and are sent with uv_write, while `out` collects further writes.
 *
 *   stream_write --> out --(idle handle)--> kernel
 *                       \--(socket buffer full)--> in_flight --(uv_write)--> kernel
 *   stream_send ---(empty queue)---> kernel
 */
#include "net/tcp_stream.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "net/host_port.h"
#include "net/limits.h"
#include "net/listen.h"

#define INPUT_SIZE (64u * 1024)
#define STALL_TIMEOUT_MS 10000u

enum tcp_state { STATE_OPENING, STATE_OPEN, STATE_CLOSING, STATE_CLOSED };

union socket_handle {
    uv_handle_t handle;
    uv_stream_t stream;
    uv_tcp_t tcp;
    uv_pipe_t pipe;
};

struct tcp_stream {
    struct stream stream; /* Must be the first member. */
    union socket_handle io;
    uv_idle_t deferred;
    uv_timer_t stall;
    uv_connect_t connect;
    uv_write_t write;
    enum tcp_state state;
    bool connecting, reading, paused, above_mark;
    uint8_t handles;
    uint32_t stall_timeout_ms;
    struct buf out, in_flight;
    struct lapse_error close_reason;
};

struct tcp_listener {
    union socket_handle io;
    struct tcp_options options;
    tcp_accept_cb accept;
    void *arg;
};

static void on_deferred(uv_idle_t *idle);

static struct tcp_stream *of_stream(const struct stream *stream)
{
    return (struct tcp_stream *)stream;
}

static void schedule_deferred(struct tcp_stream *tcp)
{
    CHECK(uv_idle_start(&tcp->deferred, on_deferred) == 0);
}

/* --- Closing ------------------------------------------------------------------------------------------------------ */

static void on_handle_closed(uv_handle_t *handle)
{
    struct tcp_stream *tcp = handle->data;
    CHECK(tcp->handles > 0);
    if (--tcp->handles > 0)
        return;
    if (tcp->stream.handler.on_close != NULL)
        tcp->stream.handler.on_close(&tcp->stream, &tcp->close_reason);
    buf_free(&tcp->out);
    buf_free(&tcp->in_flight);
    free(tcp);
}

static void close_handles(struct tcp_stream *tcp)
{
    if (tcp->state == STATE_CLOSED)
        return;
    tcp->state = STATE_CLOSED;
    uv_close(&tcp->io.handle, on_handle_closed);
    uv_close((uv_handle_t *)&tcp->deferred, on_handle_closed);
    uv_close((uv_handle_t *)&tcp->stall, on_handle_closed);
}

static void fail_stream(struct tcp_stream *tcp, enum lapse_code code, const char *what, int uv_error)
{
    if (tcp->state == STATE_CLOSED)
        return;
    if (tcp->close_reason.code == LAPSE_OK && tcp->state != STATE_CLOSING)
        (void)lapse_fail(&tcp->close_reason, code, "%s: %s", what,
                         uv_error == UV_EOF ? "the peer closed the stream" : uv_strerror(uv_error));
    close_handles(tcp);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static size_t tcp_pending(const struct stream *stream)
{
    const struct tcp_stream *tcp = of_stream(stream);
    return tcp->out.len + tcp->in_flight.len;
}

static void on_stall(uv_timer_t *timer)
{
    fail_stream(timer->data, LAPSE_DEADLINE_EXCEEDED, "the peer stopped reading", UV_ETIMEDOUT);
}

static void on_written(uv_write_t *write, int status)
{
    struct tcp_stream *tcp = CONTAINER_OF(write, struct tcp_stream, write);
    if (tcp->state == STATE_CLOSED)
        return;
    if (status != 0) {
        fail_stream(tcp, LAPSE_UNAVAILABLE, "writing failed", status);
        return;
    }
    buf_free(&tcp->in_flight);
    CHECK(uv_timer_stop(&tcp->stall) == 0);
    schedule_deferred(tcp);
}

static void flush_output(struct tcp_stream *tcp)
{
    if (tcp->in_flight.len > 0 || tcp->out.len == 0)
        return;
    uv_buf_t bytes = uv_buf_init((char *)tcp->out.data, (unsigned)tcp->out.len);
    int written = uv_try_write(&tcp->io.stream, &bytes, 1);
    if (written < 0 && written != UV_EAGAIN) {
        fail_stream(tcp, LAPSE_UNAVAILABLE, "writing failed", written);
        return;
    }
    if (written > 0)
        buf_consume(&tcp->out, (size_t)written);
    if (tcp->out.len == 0) {
        buf_free(&tcp->out); /* An idle stream holds no buffer. */
    } else {
        size_t max = tcp->out.max;
        tcp->in_flight = tcp->out;
        buf_init(&tcp->out, max);
        bytes = uv_buf_init((char *)tcp->in_flight.data, (unsigned)tcp->in_flight.len);
        int result = uv_write(&tcp->write, &tcp->io.stream, &bytes, 1, on_written);
        if (result != 0)
            fail_stream(tcp, LAPSE_UNAVAILABLE, "writing failed", result);
        else
            CHECK(uv_timer_start(&tcp->stall, on_stall, tcp->stall_timeout_ms, 0) == 0);
    }
}

static lapse_result tcp_write(struct stream *stream, struct slice bytes)
{
    struct tcp_stream *tcp = of_stream(stream);
    if (tcp->state != STATE_OPEN)
        return lapse_failed(LAPSE_FAILED_PRECONDITION);
    if (bytes.len > tcp->out.max || tcp_pending(stream) > tcp->out.max - bytes.len)
        return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    lapse_result result = buf_append(&tcp->out, bytes.data, bytes.len);
    CHECK(lapse_is_ok(result));
    tcp->above_mark = tcp->above_mark || tcp_pending(stream) >= LIMIT_STREAM_LOW_WATER;
    schedule_deferred(tcp);
    return lapse_ok();
}

/* Writes directly to the socket if the queue is empty. After an error the bytes are queued, so the loop retries and
 * reports the error through on_close. */
static lapse_result tcp_send(struct stream *stream, struct slice bytes)
{
    struct tcp_stream *tcp = of_stream(stream);
    if (tcp->state != STATE_OPEN || tcp_pending(stream) > 0 || bytes.len == 0 || bytes.len > tcp->out.max)
        return tcp_write(stream, bytes);
    uv_buf_t all = uv_buf_init((char *)(uintptr_t)bytes.data, (unsigned)bytes.len);
    int written = uv_try_write(&tcp->io.stream, &all, 1);
    size_t sent = written > 0 ? (size_t)written : 0;
    return sent == bytes.len ? lapse_ok() : tcp_write(stream, slice_of(bytes.data + sent, bytes.len - sent));
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *bytes)
{
    /* One buffer per thread is enough, because libuv calls on_read immediately after filling it. */
    static _Thread_local char input[INPUT_SIZE];
    (void)handle, (void)suggested;
    *bytes = uv_buf_init(input, sizeof input);
}

static void on_read(uv_stream_t *io, ssize_t n, const uv_buf_t *bytes)
{
    struct tcp_stream *tcp = io->data;
    if (n < 0)
        fail_stream(tcp, LAPSE_UNAVAILABLE, "reading failed", (int)n);
    else if (n > 0 && tcp->state == STATE_OPEN && tcp->stream.handler.on_data != NULL)
        tcp->stream.handler.on_data(&tcp->stream, slice_of(bytes->base, (size_t)n));
}

static void set_reading(struct tcp_stream *tcp)
{
    bool wanted = tcp->state == STATE_OPEN && !tcp->paused;
    if (wanted == tcp->reading)
        return;
    tcp->reading = wanted;
    if (wanted)
        CHECK(uv_read_start(&tcp->io.stream, on_alloc, on_read) == 0);
    else
        (void)uv_read_stop(&tcp->io.stream);
}

static void tcp_pause_reading(struct stream *stream, bool paused)
{
    struct tcp_stream *tcp = of_stream(stream);
    tcp->paused = paused;
    if (tcp->state == STATE_OPEN)
        set_reading(tcp);
}

static void tcp_close(struct stream *stream, const struct lapse_error *cause)
{
    struct tcp_stream *tcp = of_stream(stream);
    if (tcp->state == STATE_CLOSING || tcp->state == STATE_CLOSED)
        return;
    bool orderly = tcp->state == STATE_OPEN && (cause == NULL || cause->code == LAPSE_OK);
    if (cause != NULL)
        tcp->close_reason = *cause;
    tcp->state = STATE_CLOSING;
    set_reading(tcp);
    if (orderly)
        schedule_deferred(tcp); /* Send the queued bytes first. */
    else
        close_handles(tcp);
}

static const struct stream_ops tcp_ops = {tcp_write, tcp_pending, tcp_pause_reading, tcp_close, tcp_send};

/* --- Opening ------------------------------------------------------------------------------------------------------ */

static void describe_peer(struct tcp_stream *tcp, struct stream_peer *peer)
{
    struct sockaddr_storage address;
    int size = sizeof address;
    char host[48] = "";
    *peer = (struct stream_peer){0};
    if (tcp->io.handle.type != UV_TCP) {
        (void)snprintf(peer->address, sizeof peer->address, "unix");
    } else if (uv_tcp_getpeername(&tcp->io.tcp, (struct sockaddr *)&address, &size) == 0 &&
               uv_ip_name((struct sockaddr *)&address, host, sizeof host) == 0) {
        /* The port has the same offset in both families. */
        uint16_t port = ntohs(((struct sockaddr_in *)&address)->sin_port);
        (void)snprintf(peer->address, sizeof peer->address, address.ss_family == AF_INET6 ? "[%s]:%u" : "%s:%u", host,
                       port);
    }
}

static void open_stream(struct tcp_stream *tcp)
{
    struct stream_peer peer;
    if (tcp->io.handle.type == UV_TCP)
        (void)uv_tcp_nodelay(&tcp->io.tcp, 1);
    tcp->state = STATE_OPEN;
    describe_peer(tcp, &peer);
    set_reading(tcp);
    if (tcp->stream.handler.on_open != NULL)
        tcp->stream.handler.on_open(&tcp->stream, &peer);
}

static void on_deferred(uv_idle_t *idle)
{
    struct tcp_stream *tcp = idle->data;
    CHECK(uv_idle_stop(idle) == 0);
    if (tcp->state == STATE_OPENING && !tcp->connecting)
        open_stream(tcp);
    if (tcp->state == STATE_OPEN || tcp->state == STATE_CLOSING)
        flush_output(tcp);
    if (tcp->state == STATE_CLOSING && tcp_pending(&tcp->stream) == 0) {
        close_handles(tcp);
    } else if (tcp->above_mark && tcp_pending(&tcp->stream) < LIMIT_STREAM_LOW_WATER) {
        tcp->above_mark = false;
        if (tcp->state == STATE_OPEN && tcp->stream.handler.on_drain != NULL)
            tcp->stream.handler.on_drain(&tcp->stream);
    }
}

static void init_socket(uv_loop_t *loop, union socket_handle *io, bool unix_socket)
{
    CHECK((unix_socket ? uv_pipe_init(loop, &io->pipe, 0) : uv_tcp_init(loop, &io->tcp)) == 0);
}

/* Gives `fd` to an initialized handle, or closes it after a failure. Returns libuv's status. */
static int adopt_socket(union socket_handle *io, int fd)
{
    const int result = io->handle.type == UV_TCP ? uv_tcp_open(&io->tcp, fd) : uv_pipe_open(&io->pipe, fd);
    if (result != 0)
        (void)close(fd);
    return result;
}

static struct tcp_stream *stream_new(uv_loop_t *loop, bool unix_socket, const struct tcp_options *options)
{
    struct tcp_stream *tcp = mem_calloc(1, sizeof *tcp);
    tcp->stream.ops = &tcp_ops;
    tcp->stall_timeout_ms =
        options != NULL && options->stall_timeout_ms != 0 ? options->stall_timeout_ms : STALL_TIMEOUT_MS;
    buf_init(&tcp->out, options != NULL && options->send_max != 0 ? options->send_max : LIMIT_STREAM_SEND);
    init_socket(loop, &tcp->io, unix_socket);
    CHECK(uv_idle_init(loop, &tcp->deferred) == 0);
    CHECK(uv_timer_init(loop, &tcp->stall) == 0);
    tcp->io.handle.data = tcp->deferred.data = tcp->stall.data = tcp;
    tcp->handles = 3;
    return tcp;
}

int tcp_stream_socket(const struct stream *stream)
{
    uv_os_fd_t fd = -1;
    (void)uv_fileno(&of_stream(stream)->io.handle, &fd);
    return fd;
}

/* --- Addresses ---------------------------------------------------------------------------------------------------- */

#define UNIX_PREFIX "unix:"

static const char *unix_path(const char *address)
{
    return strncmp(address, UNIX_PREFIX, strlen(UNIX_PREFIX)) == 0 ? address + strlen(UNIX_PREFIX) : NULL;
}

static lapse_result parse_address(const char *address, struct sockaddr_storage *out, struct lapse_error *error)
{
    char host[64];
    const struct host_port_parts parts = host_port_split(slice_str(address));
    if (parts.port < 0 || !slice_to_cstr(parts.host, host, sizeof host))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "'%s' is not an address: use 127.0.0.1:PORT, [::1]:PORT or unix:PATH", address);
    int result = parts.has_brackets ? uv_ip6_addr(host, parts.port, (struct sockaddr_in6 *)out)
                                    : uv_ip4_addr(host, parts.port, (struct sockaddr_in *)out);
    if (result != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "'%s' is not a numeric address: use 127.0.0.1:PORT, [::1]:PORT or unix:PATH", address);
    return lapse_ok();
}

/* --- Connecting --------------------------------------------------------------------------------------------------- */

static void on_connected(uv_connect_t *connect, int status)
{
    struct tcp_stream *tcp = CONTAINER_OF(connect, struct tcp_stream, connect);
    tcp->connecting = false;
    if (tcp->state != STATE_OPENING)
        return;
    if (status != 0)
        fail_stream(tcp, LAPSE_UNAVAILABLE, "connecting failed", status);
    else
        open_stream(tcp);
}

lapse_result tcp_connect(uv_loop_t *loop, const char *address, const struct tcp_options *options,
                         struct stream_handler handler, void *owner, struct stream **stream, struct lapse_error *error)
{
    struct sockaddr_storage socket_address;
    const char *path = unix_path(address);
    if (path == NULL) {
        lapse_result parsed = parse_address(address, &socket_address, error);
        if (!lapse_is_ok(parsed))
            return parsed;
    }
    struct tcp_stream *tcp = stream_new(loop, path != NULL, options);
    stream_set_handler(&tcp->stream, handler, owner);
    int result = 0;
    tcp->connecting = true;
    if (path != NULL)
        uv_pipe_connect(&tcp->connect, &tcp->io.pipe, path, on_connected);
    else
        result = uv_tcp_connect(&tcp->connect, &tcp->io.tcp, (struct sockaddr *)&socket_address, on_connected);
    /* Report immediate failures through on_close, like all others. */
    if (result != 0)
        fail_stream(tcp, LAPSE_UNAVAILABLE, "connecting failed", result);
    *stream = &tcp->stream;
    return lapse_ok();
}

lapse_result tcp_adopt(uv_loop_t *loop, int fd, const struct tcp_options *options, struct stream_handler handler,
                       void *owner, struct stream **stream, struct lapse_error *error)
{
    struct tcp_stream *tcp = stream_new(loop, uv_guess_handle(fd) == UV_NAMED_PIPE, options);
    int result = adopt_socket(&tcp->io, fd);
    if (result != 0) {
        close_handles(tcp); /* No handler is set yet, so no callback runs. */
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot use the socket: %s", uv_strerror(result));
    }
    stream_set_handler(&tcp->stream, handler, owner);
    tcp->state = STATE_OPEN;
    set_reading(tcp);
    *stream = &tcp->stream;
    return lapse_ok();
}

/* --- Listening ---------------------------------------------------------------------------------------------------- */

/* Passes a new stream to the listener's owner. `result` is libuv's status of opening the stream's socket. */
static void offer_stream(struct tcp_listener *listener, struct tcp_stream *tcp, int result)
{
    if (result != 0) {
        /* No handler is set yet, so no callback runs. */
        fail_stream(tcp, LAPSE_UNAVAILABLE, "accepting failed", result);
    } else if (!listener->accept(listener->arg, &tcp->stream)) {
        tcp->stream.handler = (struct stream_handler){0};
        close_handles(tcp);
    } else {
        schedule_deferred(tcp);
    }
}

static void on_connection(uv_stream_t *server, int status)
{
    struct tcp_listener *listener = server->data;
    if (status != 0)
        return;
    const bool is_unix = server->type != UV_TCP;
    struct tcp_stream *tcp = stream_new(server->loop, is_unix, &listener->options);
    offer_stream(listener, tcp, uv_accept(server, &tcp->io.stream));
    int fd;
    for (unsigned n = 1; n < LIMIT_ACCEPTS && (fd = listen_accept(server)) >= 0; n++) {
        tcp = stream_new(server->loop, is_unix, &listener->options);
        offer_stream(listener, tcp, adopt_socket(&tcp->io, fd));
    }
}

static void on_listener_closed(uv_handle_t *handle)
{
    free(CONTAINER_OF(handle, struct tcp_listener, io));
}

lapse_result tcp_listen(uv_loop_t *loop, const char *address, const struct tcp_options *options, tcp_accept_cb accept,
                        void *arg, struct tcp_listener **listener, struct lapse_error *error)
{
    struct sockaddr_storage socket_address;
    const char *path = unix_path(address);
    if (path == NULL) {
        lapse_result parsed = parse_address(address, &socket_address, error);
        if (!lapse_is_ok(parsed))
            return parsed;
    }
    struct tcp_listener *created = mem_calloc(1, sizeof *created);
    created->accept = accept;
    created->arg = arg;
    if (options != NULL)
        created->options = *options;
    init_socket(loop, &created->io, path != NULL);
    created->io.handle.data = created;
    int result = path != NULL ? uv_pipe_bind(&created->io.pipe, path)
                              : uv_tcp_bind(&created->io.tcp, (const struct sockaddr *)&socket_address, 0);
    if (result == 0)
        result = uv_listen(&created->io.stream, LISTEN_BACKLOG, on_connection);
    if (result != 0) {
        tcp_listener_close(created);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "can't listen on %s: %s", address, uv_strerror(result));
    }
    *listener = created;
    return lapse_ok();
}

lapse_result tcp_listen_on(uv_loop_t *loop, int fd, tcp_accept_cb accept, void *arg, struct tcp_listener **listener,
                           struct lapse_error *error)
{
    const bool is_unix = uv_guess_handle(fd) == UV_NAMED_PIPE;
    const int own = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (own < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot use the socket: %s", strerror(errno));
    struct tcp_listener *created = mem_calloc(1, sizeof *created);
    created->accept = accept;
    created->arg = arg;
    init_socket(loop, &created->io, is_unix);
    created->io.handle.data = created;
    int result = adopt_socket(&created->io, own);
    if (result == 0)
        result = uv_listen(&created->io.stream, LISTEN_BACKLOG, on_connection);
    if (result != 0) {
        tcp_listener_close(created);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot use the socket: %s", uv_strerror(result));
    }
    *listener = created;
    return lapse_ok();
}

uint16_t tcp_listener_port(const struct tcp_listener *listener)
{
    struct sockaddr_storage address;
    int size = sizeof address;
    if (listener->io.handle.type != UV_TCP ||
        uv_tcp_getsockname(&listener->io.tcp, (struct sockaddr *)&address, &size) != 0)
        return 0;
    return ntohs(((struct sockaddr_in *)&address)->sin_port); /* The port has the same offset in both families. */
}

void tcp_listener_close(struct tcp_listener *listener)
{
    if (listener != NULL)
        uv_close(&listener->io.handle, on_listener_closed);
}
