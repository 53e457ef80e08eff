/* Streams without TLS, only for loopback and Unix sockets: sidecars on the same machine, and tests. The peer is not
 * authenticated, so its principal is empty. An address is numeric ("127.0.0.1:7400", "[::1]:7400") or a path
 * ("unix:/run/lapse/x.sock"). Port 0 selects a free port. */
#ifndef LAPSE_NET_TCP_STREAM_H
#define LAPSE_NET_TCP_STREAM_H

#include <uv.h>

#include "net/stream.h"

struct tcp_options {
    uint32_t stall_timeout_ms; /* Time for which a write may be blocked before the stream is closed. 0 selects 10000. */
    size_t send_max;           /* Maximum number of queued bytes. 0 selects LIMIT_STREAM_SEND. */
};

/* Called immediately after accept, so that the owner can set a handler. The loop calls on_open later. Return false to
 * close the connection without any callback. */
typedef bool (*tcp_accept_cb)(void *arg, struct stream *stream);

struct tcp_listener;
/* Starts listening. Returns INVALID_ARGUMENT for a malformed address, and UNAVAILABLE if binding or listening fails. */
lapse_result tcp_listen(uv_loop_t *loop, const char *address, const struct tcp_options *options, tcp_accept_cb accept,
                        void *arg, struct tcp_listener **listener, struct lapse_error *error) LAPSE_MUST_USE;
/* Like tcp_listen with the default options, on a duplicate of the listening socket `fd`. Closing the listener leaves
 * the file of a Unix socket in place. */
lapse_result tcp_listen_on(uv_loop_t *loop, int fd, tcp_accept_cb accept, void *arg, struct tcp_listener **listener,
                           struct lapse_error *error) LAPSE_MUST_USE;
uint16_t tcp_listener_port(const struct tcp_listener *listener); /* Returns 0 for a Unix socket. */
/* Stops accepting connections. The loop frees the listener later, and accepted streams stay open. Accepts NULL. */
void tcp_listener_close(struct tcp_listener *listener);

/* Creates a stream from a connected socket that another library has opened, and takes ownership of `fd`. The stream is
 * already open, so on_open is not called. If the socket is unusable, the function closes it and returns UNAVAILABLE. */
lapse_result tcp_adopt(uv_loop_t *loop, int fd, const struct tcp_options *options, struct stream_handler handler,
                       void *owner, struct stream **stream, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the socket, for queries to the kernel. The stream still owns it. */
int tcp_stream_socket(const struct stream *stream);

/* Starts connecting, and reports the outcome through on_open or on_close. Returns INVALID_ARGUMENT for a malformed
 * address. */
lapse_result tcp_connect(uv_loop_t *loop, const char *address, const struct tcp_options *options,
                         struct stream_handler handler, void *owner, struct stream **stream,
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
