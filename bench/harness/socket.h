/* A client connection over TCP or TLS 1.3 with minimal overhead: one readiness callback, one read and one decryption.
 * Ten thousand of them share one thread, and their own cost should not affect the results.
 *
 *   connecting --> (handshake) --> open --> closed
 *
 * All functions except socket_tls_* run on the loop's thread. Callbacks never run on the stack of a call into the
 * socket. */
#ifndef LAPSE_BENCH_HARNESS_SOCKET_H
#define LAPSE_BENCH_HARNESS_SOCKET_H

#include <netinet/in.h>
#include <uv.h>

#include "base/bytes.h"

struct socket;
struct ssl_ctx_st;

struct socket_handler {
    void (*on_open)(void *arg);
    /* Called with received bytes, which are valid only during the call. */
    void (*on_data)(void *arg, struct slice bytes);
    /* Called once, as the last callback; with CANCELLED after socket_close. The socket is freed when this returns. */
    void (*on_close)(void *arg, const struct lapse_error *why);
};

/* The address of a server. */
struct socket_target {
    struct sockaddr_storage address;
    socklen_t len;
    char text[64];          /* The address as given. */
    struct ssl_ctx_st *tls; /* Borrowed; NULL without TLS. */
};
/* Parses "host:port". It blocks to resolve names, and may run on any thread. Returns INVALID_ARGUMENT or NOT_FOUND on
 * failure. */
lapse_result socket_target_parse(const char *text, struct ssl_ctx_st *tls, struct socket_target *target,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Creates a client context for HTTP/2 over TLS 1.3. Servers must present a certificate from a CA in `ca_file`. It
 * may run on any thread. Returns INVALID_ARGUMENT with the name of the invalid file. */
lapse_result socket_tls_new(const char *certificate, const char *key, const char *ca_file, struct ssl_ctx_st **tls,
                            struct lapse_error *error) LAPSE_MUST_USE;
void socket_tls_free(struct ssl_ctx_st *tls); /* Accepts NULL. */

/* Starts to connect. Either on_open or on_close reports the outcome. */
struct socket *socket_dial(uv_loop_t *loop, const struct socket_target *target, const struct socket_handler *handler,
                           void *arg);
/* Queues a copy of `bytes`, and sends as much as the kernel accepts unless the socket is corked. It may be called
 * before the socket is open. */
void socket_write(struct socket *socket, struct slice bytes);
/* While the socket is corked, writes are only queued. Uncorking sends them together. */
void socket_cork(struct socket *socket, bool corked);
/* Closes the socket, after which on_close runs. It is idempotent. */
void socket_close(struct socket *socket);

#endif
