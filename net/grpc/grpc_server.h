/* The server side of one gRPC connection over HTTP/2 (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md),
 * built on nghttp2.
 *
 * A connection runs on a struct stream and has a table of methods. Each request becomes a `struct grpc_call`, to which
 * the application responds with messages and one status. Everything runs on the thread of one event loop. Except for
 * grpc_call_flush, no function runs a callback other than on_memory on its caller's stack.
 *
 * The limits below protect against hostile peers: header bombs, floods of PING, SETTINGS, PRIORITY, empty DATA and
 * RST_STREAM frames, stalled streams, oversized or compressed messages, and too many calls. */
#ifndef LAPSE_NET_GRPC_GRPC_SERVER_H
#define LAPSE_NET_GRPC_GRPC_SERVER_H

#include <uv.h>

#include "net/stream.h"

struct grpc_call;
struct grpc_connection;
struct grpc_transcoder;

struct grpc_method {
    const char *path; /* For example, "/lapse.v1.Grants/Get". */
    bool client_streams, server_streams;
    /* Receives a complete message, which is borrowed. A unary method receives exactly one, after the client has
     * half-closed. A unary call with any other number of messages fails with INVALID_ARGUMENT. */
    void (*on_message)(struct grpc_call *call, struct slice message);
    /* Reports that a streaming client will send no more messages. */
    void (*on_half_close)(struct grpc_call *call);
    /* Reports that more messages may be queued. It is called only after grpc_call_send has returned false. */
    void (*on_writable)(struct grpc_call *call);
    /* Reports that the call has finished, was cancelled, has exceeded its deadline or has lost its connection. It runs
     * exactly once for each call that received on_message or on_half_close. The call must not be used afterwards. */
    void (*on_close)(struct grpc_call *call);
    void *data; /* For use by the application. */
    /* A metadata key whose presence grpc_call_is_flagged reports, or NULL. */
    const char *flag;
    /* Receives the echo of grpc_call_probe. The client can forge `token`. May be NULL. */
    void (*on_echo)(struct grpc_call *call, uint32_t token);
    /* Reports a message above the size limit, which is discarded. Unless the callback finishes the call, the call fails
     * with RESOURCE_EXHAUSTED. May be NULL. */
    void (*on_oversized)(struct grpc_call *call);
};

struct grpc_server_limits {
    uint32_t streams_max;    /* Maximum number of concurrent calls. 0 selects LIMIT_STREAMS_PER_CONNECTION. */
    uint32_t message_in_max; /* Maximum size of a request message. 0 selects LIMIT_MESSAGE_IN. */
    /* Maximum size of a request's headers. 0 selects LIMIT_HEADER_BYTES. A name or value above 16 KiB is replaced
     * (net/http2/h2_header_filter.h), so a larger limit suits only methods that ignore their metadata. */
    uint32_t header_bytes_max;
    /* Maximum rate of control frames and empty frames. 0 selects LIMIT_CONTROL_FRAMES_PER_SECOND. */
    uint32_t frames_per_second;
    /* Maximum rate of stream resets, sent or received. 0 selects LIMIT_RESETS_PER_SECOND. */
    uint32_t resets_per_second;
    /* Time without streams and frames after which the connection is closed. 0 selects LIMIT_CONNECTION_IDLE_MS. */
    uint32_t idle_timeout_ms;
    /* Pause of this process after which the connection is closed unread. 0 selects LIMIT_CONNECTION_PAUSE_MS. */
    uint32_t pause_timeout_ms;
    /* Timeout for receiving a request, from the start of its headers. With a streaming client, it applies to the first
     * message and to each later message once it has begun. 0 selects LIMIT_REQUEST_MS. */
    uint32_t request_timeout_ms;
    uint32_t call_queue_max; /* Queued bytes at which grpc_call_send returns false. 0 selects LIMIT_CALL_QUEUE. */
};

/* The application's callbacks for a connection. Each may be NULL. */
struct grpc_server_handler {
    /* Reports that the connection is open and its peer is known. Return false to close it with GOAWAY. */
    bool (*on_open)(struct grpc_connection *connection, const struct stream_peer *peer);
    /* Runs before each call, for authorization and rate limits. Returns OK, or the status with which to reject the
     * call. */
    lapse_result (*admit)(struct grpc_connection *connection, const struct grpc_method *method,
                          struct lapse_error *error);
    /* The last callback. All calls have already been closed. The connection is freed when this callback returns. */
    void (*on_close)(struct grpc_connection *connection, const struct lapse_error *cause);
    /* Reports the final status of each call that was passed to `admit`. The status is CANCELLED if the client cancelled
     * or disconnected first. */
    void (*on_end)(struct grpc_connection *connection, const struct grpc_method *method, enum lapse_code code,
                   int64_t took_us);
    /* Handles requests that are not gRPC. If it is NULL, they are rejected. */
    const struct grpc_transcoder *transcoder;
    /* Reports that grpc_connection_memory may have changed. It also runs within each function that queues a message. It
     * may close the connection, but must not use its calls. */
    void (*on_memory)(struct grpc_connection *connection);
};

/* Serves gRPC on `stream`, which it takes over. The `n` entries of `methods` are borrowed for the lifetime of the
 * connection. Calls to other paths fail with UNIMPLEMENTED. `limits` may be NULL. */
struct grpc_connection *grpc_serve(uv_loop_t *loop, struct stream *stream, const struct grpc_method *methods, size_t n,
                                   const struct grpc_server_limits *limits, const struct grpc_server_handler *handler,
                                   void *owner);
void *grpc_connection_owner(const struct grpc_connection *connection);
const struct stream_peer *grpc_connection_peer(const struct grpc_connection *connection);
/* Returns the connection's byte stream, or NULL after the stream has closed. The connection itself stays valid until
 * on_close. */
struct stream *grpc_connection_stream(const struct grpc_connection *connection);
uint32_t grpc_connection_calls(const struct grpc_connection *connection);
/* Returns whether the connection is open and has processed all input from its stream. Call it outside the connection's
 * callbacks. */
bool grpc_connection_is_caught_up(const struct grpc_connection *connection);
/* Returns the size in bytes of the connection's calls, their buffers and the state of HTTP/2, without the stream. */
size_t grpc_connection_memory(const struct grpc_connection *connection);
/* Sets whether the connection's frames and output are processed without waiting for a turn (base/turns.h). */
void grpc_connection_set_urgent(struct grpc_connection *connection, bool is_urgent);
/* Requests that the client send further calls on a new connection, but still serves those that are in transit (RFC
 * 9113, section 6.8). Does nothing before the connection is open, and may be repeated. */
void grpc_connection_announce_shutdown(struct grpc_connection *connection);
/* Shuts down gracefully: sends GOAWAY, refuses new calls, and closes the connection when the open calls have finished
 * or after `grace_ms`. A later call can shorten the grace period. */
void grpc_connection_shutdown(struct grpc_connection *connection, uint32_t grace_ms);

const struct grpc_method *grpc_call_method(const struct grpc_call *call);
struct grpc_connection *grpc_call_connection(const struct grpc_call *call);
/* Returns the time until the call's deadline, or INT64_MAX if it has none. At the deadline, the call fails
 * automatically with DEADLINE_EXCEEDED. */
int64_t grpc_call_remaining_ms(const struct grpc_call *call);
/* Returns the timeout that the client has set, or INT64_MAX. */
int64_t grpc_call_timeout_ms(const struct grpc_call *call);
bool grpc_call_is_flagged(const struct grpc_call *call);
/* Estimates the memory for a response message of `message_size` bytes, which is larger for plain HTTP. */
uint64_t grpc_call_response_size(const struct grpc_call *call, uint64_t message_size);
/* Returns the call's ID, which appears in logs and in the "x-request-id" response header. It is the trace ID from the
 * client's traceparent header, or a random ID, unless the application sets another one before it responds. */
const char *grpc_call_id(struct grpc_call *call);
void grpc_call_set_id(struct grpc_call *call, const char *id);
/* Records how long a per-caller limit delayed the call. A nonzero value is sent in the "x-lapse-waited-ms" header. Call
 * this function before responding. */
void grpc_call_set_waited(struct grpc_call *call, int64_t ms);
void grpc_call_set_data(struct grpc_call *call, void *data);
void *grpc_call_data(const struct grpc_call *call);

/* Queues a message. The call takes its own reference to the blob, so sending one event to many calls copies nothing.
 * Returns false if the queue is now full, in which case the message is still queued and the caller must wait for
 * on_writable. Does nothing if the call has finished. */
bool grpc_call_send(struct grpc_call *call, struct blob *message);
/* Sends an HTTP/2 PING after the messages that are queued now. Its echo shows that the client has read them from the
 * connection. A probe replaces an earlier one that has not been sent yet. Does nothing if the call has finished. */
void grpc_call_probe(struct grpc_call *call, uint32_t token);
/* Sends the queued output immediately instead of in the next loop iteration. Call it only from the loop, outside all
 * callbacks of the connection. It may run callbacks and free the call. */
void grpc_call_flush(struct grpc_call *call);
/* Finishes the call with a status, which is sent after the queued messages. `message` is sent only if the code is not
 * OK. Later calls of this function have no effect. */
void grpc_call_finish(struct grpc_call *call, enum lapse_code code, const char *message);
/* Finishes a unary call with one message and the status OK. */
void grpc_call_reply(struct grpc_call *call, struct slice message);

/* Counters for metrics, summed over all connections of the process. */
struct grpc_server_counters {
    _Atomic uint64_t calls, messages_in, messages_out, refused_floods, refused_headers, refused_messages,
        protocol_errors;
};
extern struct grpc_server_counters grpc_server_counters;

#endif
