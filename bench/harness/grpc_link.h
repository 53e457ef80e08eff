/* A gRPC client for Lapse and etcd, over one HTTP/2 connection, with or without TLS. It reconnects after a lost
 * connection until its owner closes it.
 *
 *        +--- 20 ms later ---+
 *        v                   |
 *      DOWN --dialled--> UP: on_up, calls --lost: calls end, on_down--+
 *
 * It implements only the parts of HTTP/2 that a client of trusted servers needs, and uses libnghttp2 only to compress
 * headers. Calls that exceed the server's limits are queued.
 *
 * The benchmark does not use net/grpc, because the client's own cost is part of every result.
 *
 * All functions except the last group run on the loop's thread. Callbacks never run on the stack of a call into the
 * link. */
#ifndef LAPSE_BENCH_HARNESS_GRPC_LINK_H
#define LAPSE_BENCH_HARNESS_GRPC_LINK_H

#include "bench/harness/loop.h"
#include "bench/harness/socket.h"

struct grpc_link;
struct system_limited;

/* Either callback may be NULL. */
struct grpc_link_handler {
    void (*on_up)(void *arg);
    /* Called when the connection is lost or an attempt fails. The link then reconnects. */
    void (*on_down)(void *arg, const struct lapse_error *why);
};

/* Receives the response or the error, exactly once. The error is the server's status, UNAVAILABLE (not connected),
 * DEADLINE_EXCEEDED, or CANCELLED (the link was closed). `message` is borrowed. */
typedef void (*grpc_response_callback)(void *arg, struct slice message, const struct lapse_error *error);

struct grpc_stream_handler {
    void (*on_message)(void *arg, struct slice message); /* `message` is borrowed. */
    /* Called exactly once, as the last callback. The code is LAPSE_OK if the server completed the stream normally. */
    void (*on_end)(void *arg, const struct lapse_error *why);
};

/* Creates a link and starts to connect. `target` is copied. */
struct grpc_link *grpc_link_new(struct bench_loop *loop, const struct socket_target *target,
                                const struct grpc_link_handler *handler, void *arg);
/* Drops the connection and reconnects. Calls in progress fail with UNAVAILABLE. */
void grpc_link_drop(struct grpc_link *link, const char *why);
/* Adds the delays that the server reports for calls to `limited`, on the loop's thread. */
void grpc_link_count_waits(struct grpc_link *link, struct system_limited *limited);
/* Sets the address for the next connection attempt. */
void grpc_link_aim(struct grpc_link *link, const struct socket_target *target);
/* Frees the link. Calls fail with CANCELLED, and then closed(arg) runs as the last callback. `closed` may be NULL. */
void grpc_link_free(struct grpc_link *link, void (*closed)(void *arg), void *arg);

/* Starts a unary call, and copies `message`. A `timeout_ms` of 0 means no timeout. The call fails with UNAVAILABLE if
 * the link is down. */
void grpc_link_call(struct grpc_link *link, const char *path, struct slice message, uint32_t timeout_ms,
                    grpc_response_callback answer, void *arg);
/* Sends one message and receives a stream. If `open` is set, the client's side stays open, as some services require. */
void grpc_link_stream(struct grpc_link *link, const char *path, struct slice message, bool open,
                      const struct grpc_stream_handler *handler, void *arg);

/* The following functions block, and are for the scenario's thread. */

/* Opens a link, and returns when it is connected. Returns UNAVAILABLE with the last failure after `timeout_ms`. */
lapse_result grpc_link_open(struct bench_loop *loop, const struct socket_target *target, uint32_t timeout_ms,
                            struct grpc_link **link, struct lapse_error *error) LAPSE_MUST_USE;
/* Performs a unary call, and appends the response to `answer`, which may be NULL. */
lapse_result grpc_link_call_sync(struct bench_loop *loop, struct grpc_link *link, const char *path,
                                 struct slice message, uint32_t timeout_ms, struct buf *answer,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Like grpc_link_free(), but waits until the link is closed. Accepts NULL. */
void grpc_link_close(struct bench_loop *loop, struct grpc_link *link);

#endif
