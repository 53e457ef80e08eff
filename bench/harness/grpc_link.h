/* A gRPC client over one HTTP/2 connection, plain or TLS; for Lapse and etcd alike. It stays until its owner closes it:
 * a lost connection is dialled again.
 *
 *        +--- 20 ms later ---+
 *        v                   |
 *      DOWN --dialled--> UP: on_up, calls --lost: calls end, on_down--+
 *
 * It has no more of HTTP/2 than a client of trusted servers needs, and uses libnghttp2 only to compress headers. Calls
 * that exceed the server's limits wait here.
 *
 * The benchmark does not use net/grpc, because the client's own cost is part of every result. In three paired runs of
 * `lapse-bench fanout --subscribers 1000 --writes 60` on a busy two-core machine, the reader needed 17 to 18 us of CPU
 * time for each delivery with this client, and 21 to 24 us with net/grpc over the same sockets.
 *
 * All functions but the last group run on the loop's thread. Callbacks never run on the stack of a call into the
 * link. */
#ifndef LAPSE_BENCH_HARNESS_GRPC_LINK_H
#define LAPSE_BENCH_HARNESS_GRPC_LINK_H

#include "bench/harness/loop.h"
#include "bench/harness/socket.h"

struct grpc_link;
struct system_limited;

/* Either may be NULL. */
struct grpc_link_handler {
    void (*on_up)(void *arg);
    /* The connection was lost, or an attempt failed; it is dialled again. */
    void (*on_down)(void *arg, const struct lapse_error *why);
};

/* The answer, or why there is none: the server's status, UNAVAILABLE (not connected), DEADLINE_EXCEEDED, or CANCELLED
 * (the link was closed). Called exactly once. `message` is borrowed. */
typedef void (*grpc_answer)(void *arg, struct slice message, const struct lapse_error *error);

struct grpc_stream_handler {
    void (*on_message)(void *arg, struct slice message); /* borrowed */
    /* Exactly once, last; code OK when the server ended it well. */
    void (*on_end)(void *arg, const struct lapse_error *why);
};

/* Begins to dial. `target` is copied. */
struct grpc_link *grpc_link_new(struct bench_loop *loop, const struct socket_target *target,
                                const struct grpc_link_handler *handler, void *arg);
/* Drops the connection (calls end with UNAVAILABLE); it is dialled again. */
void grpc_link_drop(struct grpc_link *link, const char *why);
/* Adds up in `limited`, on its loop, how long calls have waited by the server's word. */
void grpc_link_count_waits(struct grpc_link *link, struct system_limited *limited);
/* The address for the next time that the link is dialled. */
void grpc_link_aim(struct grpc_link *link, const struct socket_target *target);
/* Calls end with CANCELLED; then closed(arg), the last callback (`closed` may be NULL). */
void grpc_link_free(struct grpc_link *link, void (*closed)(void *arg), void *arg);

/* Sends one message and gets one. `timeout_ms` 0: none. `message` is copied. Ends with UNAVAILABLE when the link is
 * down. */
void grpc_link_call(struct grpc_link *link, const char *path, struct slice message, uint32_t timeout_ms,
                    grpc_answer answer, void *arg);
/* Sends one message and gets many. `open`: this side's end stays open, as some services want it. */
void grpc_link_stream(struct grpc_link *link, const char *path, struct slice message, bool open,
                      const struct grpc_stream_handler *handler, void *arg);

/* Blocking, for the scenario's thread. */

/* Returns when it is up. UNAVAILABLE after `patience_ms` with the last failure. */
lapse_result grpc_link_open(struct bench_loop *loop, const struct socket_target *target, uint32_t patience_ms,
                            struct grpc_link **link, struct lapse_error *error) LAPSE_MUST_USE;
/* Makes a call; the answer is appended to `answer` (may be NULL). */
lapse_result grpc_link_ask(struct bench_loop *loop, struct grpc_link *link, const char *path, struct slice message,
                           uint32_t timeout_ms, struct buf *answer, struct lapse_error *error) LAPSE_MUST_USE;
/* As grpc_link_free(), and waits for the end. Accepts NULL. */
void grpc_link_close(struct bench_loop *loop, struct grpc_link *link);

#endif
