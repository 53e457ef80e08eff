/* Server internals: a connection and its calls. grpc_server.c implements the connection (HTTP/2 callbacks, timers,
 * shutdown), and grpc_call.c implements a call.
 *
 *   headers --> request --> responding --> finished --> closed
 *
 *   headers      Headers are being received. Problems are recorded and reported later.
 *   request      The application may receive messages.
 *   responding   The response has begun.
 *   finished     The status is set and is being sent.
 *   closed       nghttp2 has closed the stream, and the call is freed.
 *
 * The application's on_close runs when the call is closed, or earlier if its deadline expires. */
#ifndef LAPSE_NET_GRPC_GRPC_CALL_H
#define LAPSE_NET_GRPC_GRPC_CALL_H

#include <sys/queue.h>

#include "net/grpc/grpc_inbox.h"
#include "net/grpc/grpc_outbox.h"
#include "net/grpc/grpc_server.h"
#include "net/http2/h2.h"

struct grpc_connection {
    struct h2 h2; /* Must be the first member. */
    const struct grpc_method *methods;
    size_t n_methods;
    struct grpc_server_limits limits; /* Zeros have been replaced with the defaults. */
    struct grpc_server_handler handler;
    void *owner;
    LIST_HEAD(, grpc_call) calls;
    LIST_HEAD(, grpc_call) writable; /* Calls whose on_writable callback is due in the next loop iteration. */
    uint32_t n_calls;
    size_t queued_bytes; /* Total size of the unsent output of all calls. */
    uint64_t body_bytes; /* Total size of the incomplete bodies of plain HTTP requests. */
    size_t call_bytes;   /* The sum of the calls' `counted_bytes`. */
    int64_t opened_ms;
    int64_t shutdown_at_ms; /* INT64_MAX unless the connection is shutting down. */
    bool has_settings;      /* The client's first SETTINGS frame has arrived. */
};

struct grpc_http;

/* The payload of a PING from grpc_call_probe. Only this process interprets it, so it has the host's byte order. */
struct grpc_probe {
    int32_t stream_id;
    uint32_t token;
};
_Static_assert(sizeof(struct grpc_probe) == 8, "a PING has a payload of 8 bytes");

struct grpc_call {
    LIST_ENTRY(grpc_call) link;
    LIST_ENTRY(grpc_call) writable_link; /* Valid if `in_writable`. */
    struct grpc_connection *connection;
    const struct grpc_method *method; /* NULL if the path is unknown. */
    void *data;
    int32_t stream_id;
    /* Results of parsing the headers. */
    bool is_post : 1, is_get : 1, is_grpc : 1, has_te : 1;
    bool bad_encoding : 1, bad_timeout : 1, flagged : 1, has_large_headers : 1;
    /* Progress of the request. */
    bool headers_done : 1, request_done : 1, has_message : 1;
    /* Progress of the response. */
    bool is_responding : 1, deferred : 1, finished : 1;
    bool reset_after : 1;    /* Reset the stream after the status, so that the client stops sending. */
    bool is_abandoned : 1;   /* The call has stalled, and its stream is being closed. */
    bool needs_on_close : 1; /* The application has seen the call and must get on_close. */
    bool wants_writable : 1, in_writable : 1;
    int64_t begun_ms;
    int64_t admitted_us; /* Time at which handler.admit was called, or 0. */
    int64_t message_ms;  /* Time at which the incomplete message began. */
    int64_t progress_ms; /* Time at which response bytes were last sent. */
    int64_t deadline_ms; /* INT64_MAX if there is no deadline. */
    struct grpc_inbox inbox;
    struct grpc_outbox outbox;
    size_t counted_bytes;      /* The call's memory at the last grpc_call_count_memory. */
    size_t bytes_before_probe; /* Number of queued bytes that the probe with `probe_token` waits for, or 0. */
    uint32_t probe_token;
    struct grpc_http *http; /* State of a plain HTTP call (grpc_http.h), or NULL for gRPC. */
    enum lapse_code status;
    char *status_text;             /* Percent-encoded status message, or NULL. */
    char *status_details;          /* The value of the trailer GRPC_DETAILS_KEY, or NULL. */
    int64_t waited_ms;             /* Queuing delay that the application has reported. */
    char id[LIMIT_REQUEST_ID + 1]; /* Empty until it is set or generated. */
};

struct grpc_call *grpc_call_new(struct grpc_connection *connection, int32_t stream_id);
/* Frees the call after its stream or its connection has closed. */
void grpc_call_free(struct grpc_call *call);
/* Updates the connection's total after the call's buffers may have changed. */
void grpc_call_count_memory(struct grpc_call *call);

/* Input handlers, in the order in which HTTP/2 calls them. */
void grpc_call_on_header(struct grpc_call *call, struct slice name, struct slice value);
void grpc_call_on_headers_done(struct grpc_call *call);
void grpc_call_on_data(struct grpc_call *call, struct slice bytes);
void grpc_call_on_half_close(struct grpc_call *call);

/* Accounts for `len` bytes that nghttp2 has sent from the outbox. */
void grpc_call_on_data_sent(struct grpc_call *call, size_t len);

/* The following functions are shared with grpc_http.c. */
const struct grpc_method *grpc_call_find_method(const struct grpc_connection *connection, struct slice path);
void grpc_call_refuse_message(struct grpc_call *call, enum lapse_code code, const char *message);
/* Queues a message without starting to send it, and takes over the caller's reference. Returns false if the queue is
 * now full. */
bool grpc_call_queue(struct grpc_call *call, struct blob *message);
/* grpc_call_begin_response sends `n` header fields and then the queued messages. It adds up to two fields, including
 * the call's ID, so the array must have this size. */
#define GRPC_RESPONSE_FIELDS 6
void grpc_call_begin_response(struct grpc_call *call, nghttp2_nv fields[GRPC_RESPONSE_FIELDS], size_t n);
/* Resumes sending after more output has been queued. */
void grpc_call_continue(struct grpc_call *call);
/* Discards the queued output. */
void grpc_call_clear(struct grpc_call *call);

/* Returns the time of the call's next timeout, or INT64_MAX. */
int64_t grpc_call_due_ms(const struct grpc_call *call);
/* Returns true if the client has not completed the request, or not read the response, in time. */
bool grpc_call_is_stalled(const struct grpc_call *call, int64_t now_ms);
/* Handles the timeouts that have expired. A stalled call fails alone if its connection has calls that are not stalled
 * (`has_bystanders`), and otherwise closes the connection. Returns false if it closed the connection. */
bool grpc_call_handle_timeouts(struct grpc_call *call, int64_t now_ms, bool has_bystanders);

#endif
