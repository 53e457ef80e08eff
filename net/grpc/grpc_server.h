/* gRPC over HTTP/2, the server's end of one connection (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md,
 * over nghttp2).
 *
 * A connection sits on a struct stream. It knows a table of methods; each request becomes a `struct grpc_call`, which
 * the application answers with messages and one status. All on one loop's thread; nothing here calls back on the stack
 * of a call into it.
 *
 * What a hostile peer may try is stopped here (limits below): header bombs, floods of PING, SETTINGS, PRIORITY, empty
 * DATA and resets, stalled streams, oversized messages, compressed messages, too many calls. */
#ifndef LAPSE_NET_GRPC_GRPC_SERVER_H
#define LAPSE_NET_GRPC_GRPC_SERVER_H

#include <uv.h>

#include "net/stream.h"

struct grpc_call;
struct grpc_connection;
struct grpc_transcoder;

struct grpc_method {
    const char *path; /* "/lapse.v1.Grants/Get" */
    bool client_streams, server_streams;
    /* A message arrived, complete and within the limit; borrowed. Unary methods get exactly one, after the client
     * half-closed, else the call ends by itself with INVALID_ARGUMENT. */
    void (*on_message)(struct grpc_call *call, struct slice message);
    /* Streaming clients only: the client will send no more. */
    void (*on_half_close)(struct grpc_call *call);
    /* The queued messages have been sent, and more may be queued (only after grpc_call_send returned false). */
    void (*on_writable)(struct grpc_call *call);
    /* Exactly once for every call for which on_message or on_half_close was called: finished, cancelled by the client,
     * past its deadline, or the connection is gone. The call is freed when this returns. */
    void (*on_close)(struct grpc_call *call);
    void *data; /* the application's */
    /* A key of the application's metadata: grpc_call_is_flagged tells whether it came. NULL: none. */
    const char *flag;
};

struct grpc_server_limits {
    uint32_t streams_max;       /* 0: LIMIT_STREAMS_PER_CONNECTION */
    uint32_t message_in_max;    /* 0: LIMIT_MESSAGE_IN */
    uint32_t header_bytes_max;  /* 0: LIMIT_HEADER_BYTES */
    uint32_t frames_per_second; /* control and empty frames; 0: LIMIT_CONTROL_FRAMES_PER_SECOND */
    uint32_t resets_per_second; /* sent or received */
    uint32_t idle_timeout_ms;   /* no stream open and no frame: 0: 300000 */
    /* Time for an incomplete request, from the start of its headers; in a stream of messages, for the first message and
     * for each that has begun. 0: LIMIT_REQUEST_MS. */
    uint32_t request_timeout_ms;
    uint32_t call_queue_max; /* bytes a call may have queued before grpc_call_send says false: 0: 64 KiB */
};

/* Why the application wants to refuse a call before it begins; see grpc_server_handler.admit. */
struct grpc_server_handler {
    /* The connection opened (peer known). Return false to end it with GOAWAY. */
    bool (*on_open)(struct grpc_connection *connection, const struct stream_peer *peer);
    /* Before each call: OK, or the status to refuse it with (authorisation, rate limits). */
    lapse_result (*admit)(struct grpc_connection *connection, const struct grpc_method *method,
                          struct lapse_error *error);
    /* Last callback; all calls were closed before. The connection is freed when this returns. */
    void (*on_close)(struct grpc_connection *connection, const struct lapse_error *why);
    /* May be NULL. A call that `admit` was asked about has ended with this status; CANCELLED if the client left
     * first. */
    void (*on_end)(struct grpc_connection *connection, const struct grpc_method *method, enum lapse_code code,
                   int64_t took_us);
    /* Handles the calls that are not gRPC. NULL: they are refused. */
    const struct grpc_transcoder *transcoder;
};

/* Takes over `stream` (sets its handler). `methods` is a table of n, borrowed for the connection's life; unknown paths
 * get UNIMPLEMENTED. */
struct grpc_connection *grpc_serve(uv_loop_t *loop, struct stream *stream, const struct grpc_method *methods, size_t n,
                                   const struct grpc_server_limits *limits, const struct grpc_server_handler *handler,
                                   void *owner);
void *grpc_connection_owner(const struct grpc_connection *connection);
const struct stream_peer *grpc_connection_peer(const struct grpc_connection *connection);
/* NULL once it has closed: the connection itself lives until on_close. */
struct stream *grpc_connection_stream(const struct grpc_connection *connection);
uint32_t grpc_connection_calls(const struct grpc_connection *connection);
/* Graceful end: GOAWAY now, new calls refused, closes when the open ones are done or after `grace_ms`. A second call
 * can shorten that time. */
void grpc_connection_shutdown(struct grpc_connection *connection, uint32_t grace_ms);

const struct grpc_method *grpc_call_method(const struct grpc_call *call);
struct grpc_connection *grpc_call_connection(const struct grpc_call *call);
/* Milliseconds left of the client's grpc-timeout; INT64_MAX without one. At 0 the call ends by itself with
 * DEADLINE_EXCEEDED. */
int64_t grpc_call_remaining_ms(const struct grpc_call *call);
bool grpc_call_is_flagged(const struct grpc_call *call);
/* Returns how much memory an answer with a message of `message_size` bytes takes: more if it is not sent as gRPC. */
uint64_t grpc_call_answer_size(const struct grpc_call *call, uint64_t message_size);
/* The call's id, used in logs and sent as "x-request-id" in its answer. It is the trace id of the client's traceparent,
 * or a random one, unless the application sets another before it answers. */
const char *grpc_call_id(struct grpc_call *call);
void grpc_call_set_id(struct grpc_call *call, const char *id);
/* Sets how long a limit on its caller delayed the call. Unless it is 0, the answer carries it as "x-lapse-waited-ms".
 * Call this before answering. */
void grpc_call_set_waited(struct grpc_call *call, int64_t ms);
void grpc_call_set_data(struct grpc_call *call, void *data);
void *grpc_call_data(const struct grpc_call *call);

/* Queues one message (takes its own reference of the blob: shared, not copied; a fan-out of one event to many calls
 * costs no copies). True while more may be queued; false when the queue is full now: wait for on_writable. The message
 * is always queued; the caller must stop after false. No-op on a call that ended. */
bool grpc_call_send(struct grpc_call *call, struct blob *message);
/* Sends what is queued now, not in the connection's next turn. Only from the loop, outside of all callbacks of the
 * connection; callbacks may run, and the call may have been freed when this returns. */
void grpc_call_flush(struct grpc_call *call);
/* Ends the call with a status and, if not OK, a message (percent-encoded in the trailers). Messages queued before go
 * out first. Once. */
void grpc_call_finish(struct grpc_call *call, enum lapse_code code, const char *message);
/* The usual end of a unary call: one message and OK. */
void grpc_call_reply(struct grpc_call *call, struct slice message);

/* What was refused or dropped, for metrics; all connections of the process (atomic). */
struct grpc_server_counters {
    _Atomic uint64_t calls, messages_in, messages_out, refused_floods, refused_headers, refused_messages,
        protocol_errors;
};
extern struct grpc_server_counters grpc_server_counters;

#endif
