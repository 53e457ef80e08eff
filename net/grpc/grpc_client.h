/* The client side of one gRPC connection over HTTP/2. The owner connects (net/tls/tls.h) and passes the stream to a
 * channel. All functions and callbacks run on the thread of one event loop. */
#ifndef LAPSE_NET_GRPC_GRPC_CLIENT_H
#define LAPSE_NET_GRPC_GRPC_CLIENT_H

#include <uv.h>

#include "net/stream.h"

struct grpc_channel;
struct grpc_request;

struct grpc_channel_handler {
    void (*on_open)(struct grpc_channel *channel, const struct stream_peer *peer);
    /* The channel accepts no new calls, because the server has sent GOAWAY or the channel is exhausted
     * (grpc_channel_is_exhausted). Its open calls continue. Runs at most once. */
    void (*on_goaway)(struct grpc_channel *channel);
    /* The last callback. Every call has already ended. The channel is freed when this callback returns. */
    void (*on_close)(struct grpc_channel *channel, const struct lapse_error *cause);
    void (*on_ping)(struct grpc_channel *channel); /* A keepalive PING was sent. May be NULL. */
};

struct grpc_request_handler {
    void (*on_message)(struct grpc_request *request, struct slice message); /* `message` is borrowed. */
    /* The last callback, which runs exactly once. It reports the server's status, or a local one for an expired
     * deadline, a lost connection or a malformed response. `sent` is false if the request certainly did not reach the
     * server's application (the stream was refused, was above the ID in a GOAWAY, or was never written), so that it is
     * safe to retry on any server. The request is freed when this callback returns. */
    void (*on_end)(struct grpc_request *request, enum lapse_code code, const char *message, bool sent);
    void (*on_writable)(struct grpc_request *request); /* For streaming requests. May be NULL. */
};

struct grpc_channel_options {
    const char *authority;   /* The ":authority" header, such as "127.0.0.1:7400". It is copied. */
    const char *flag;        /* Static metadata key that is sent with every call, or NULL. */
    uint32_t message_in_max; /* Maximum size of a response message. 0 selects LIMIT_MESSAGE_OUT plus 1 KiB. */
    uint32_t keepalive_ms;   /* Time without input after which a PING is sent, while calls are open. 0 selects 2000. */
    /* Timeout for the response to a PING, after which the connection is closed. 0 selects 2000. */
    uint32_t keepalive_timeout_ms;
};

/* Creates a channel that takes over `stream` and sets its handler. The stream may still be opening, so it can come
 * directly from tls_connect with a NULL handler. */
struct grpc_channel *grpc_channel_new(uv_loop_t *loop, struct stream *stream,
                                      const struct grpc_channel_options *options,
                                      const struct grpc_channel_handler *handler, void *owner);
void *grpc_channel_owner(const struct grpc_channel *channel);
struct stream *grpc_channel_stream(const struct grpc_channel *channel); /* Returns NULL after the stream has closed. */
/* Returns true if the channel is open, has received no GOAWAY, is not exhausted and is below the server's limit of
 * concurrent streams. */
bool grpc_channel_is_ready(const struct grpc_channel *channel);
/* Returns true if the channel has started LIMIT_CALLS_PER_CONNECTION calls. Further calls need a new connection, which
 * may go to the same server. */
bool grpc_channel_is_exhausted(const struct grpc_channel *channel);
/* Replaces the channel's keepalive options, which must not be 0. They take effect with the next call at the latest. */
void grpc_channel_set_keepalive(struct grpc_channel *channel, uint32_t keepalive_ms, uint32_t timeout_ms);
/* Returns for how long a keepalive PING has been outstanding without any input from the server; 0 if none is. */
int64_t grpc_channel_ping_age_ms(const struct grpc_channel *channel);
/* Starts to close the connection. The loop then fails the open calls with UNAVAILABLE without waiting for the peer. */
void grpc_channel_close(struct grpc_channel *channel);

/* Starts a call with a copy of `message`. `trace` is the call's trace ID (grpc_trace.h), or NULL. `timeout_ms` is sent
 * as grpc-timeout and is also enforced locally; a negative value means no deadline. With `more`, the request stays open
 * for grpc_request_send. Returns UNAVAILABLE, and calls no callback, if the channel is not ready. */
lapse_result grpc_channel_call(struct grpc_channel *channel, const char *path, const char *trace, struct slice message,
                               bool more, int64_t timeout_ms, const struct grpc_request_handler *handler, void *owner,
                               struct grpc_request **request) LAPSE_MUST_USE;
/* Queues a copy of `message`. Returns false if the queue is now full, in which case the caller must wait for
 * on_writable. */
bool grpc_request_send(struct grpc_request *request, struct slice message);
void grpc_request_half_close(struct grpc_request *request);
/* Resets the stream. The loop later calls on_end with CANCELLED. */
void grpc_request_cancel(struct grpc_request *request);
/* Pauses or resumes the delivery of messages. While the request is paused, flow control blocks the server. */
void grpc_request_pause(struct grpc_request *request, bool paused);
void *grpc_request_owner(const struct grpc_request *request);
/* Returns the server's ID for the call, or NULL if the response has not begun or contains no ID. */
const char *grpc_request_id(const struct grpc_request *request);

#endif
