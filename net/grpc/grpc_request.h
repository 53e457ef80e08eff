/* Client internals: a channel and its requests. grpc_client.c implements the channel (HTTP/2 callbacks, timers,
 * keepalive), and grpc_request.c implements a request.
 *
 *   open --> closed by HTTP/2 --> ended (on_end, freed)
 *     \____________________________/
 *
 * A request ends immediately on an expired deadline or a malformed response, and in the next iteration on cancellation.
 * Its HTTP/2 stream is then reset and detached. While the reader is paused, up to one stream window of received bytes
 * is buffered, and the server's status is reported only after those bytes have been delivered. */
#ifndef LAPSE_NET_GRPC_GRPC_REQUEST_H
#define LAPSE_NET_GRPC_GRPC_REQUEST_H

#include <sys/queue.h>

#include "net/grpc/grpc_client.h"
#include "net/grpc/grpc_inbox.h"
#include "net/grpc/grpc_outbox.h"
#include "net/http2/h2.h"

struct grpc_channel {
    struct h2 h2;                        /* Must be the first member. */
    struct grpc_channel_options options; /* Zeros have been replaced with the defaults. The channel owns `authority`. */
    struct grpc_channel_handler handler;
    void *owner;
    LIST_HEAD(, grpc_request) requests;
    SLIST_HEAD(grpc_due_list, grpc_request) due; /* Requests whose deferred callbacks run in the next iteration. */
    uint32_t n_requests;
    bool goaway;          /* The server has sent GOAWAY. */
    bool is_exhausted;    /* The channel has started LIMIT_CALLS_PER_CONNECTION calls. */
    bool goaway_reported; /* on_goaway has run. */
    bool ping_is_late;    /* The PING has timed out. One more poll without input closes the connection. */
    int64_t ping_sent_ms; /* INT64_MAX if no PING is outstanding. */
};

struct grpc_request {
    LIST_ENTRY(grpc_request) link;
    SLIST_ENTRY(grpc_request) due_link;
    struct grpc_channel *channel;
    struct grpc_request_handler handler;
    void *owner;
    int32_t stream_id;
    bool due : 1;            /* The request is in channel->due. */
    bool headers_sent : 1;   /* The server may have received the request. */
    bool is_half_closed : 1; /* The application will send no more messages. */
    bool deferred : 1, wants_writable : 1, writable : 1;
    bool paused : 1, cancelled : 1;
    bool stream_closed : 1; /* The stream is closed, and `reset_error` holds its error code. */
    bool has_http_status : 1, is_grpc : 1, has_status : 1;
    bool bad_status : 1;
    uint32_t reset_error;
    unsigned http_status;
    enum lapse_code status;
    int64_t deadline_ms;
    struct grpc_inbox inbox;
    struct grpc_outbox outbox;
    struct buf held;    /* Bytes that were received while the request was paused. */
    char *status_text;  /* Decoded grpc-message, or NULL. */
    struct buf details; /* The encoded google.rpc.Status, or empty. */
    char *id;           /* The server's request ID, or NULL. */
};

struct grpc_request *grpc_request_new(struct grpc_channel *channel, const struct grpc_request_handler *handler,
                                      void *owner);
/* Queues the request with its first message. */
lapse_result grpc_request_submit(struct grpc_request *request, const char *path, const char *trace,
                                 struct slice message, bool more, int64_t timeout_ms) LAPSE_MUST_USE;
void grpc_request_free(struct grpc_request *request);
/* Ends the request with a local status: resets the stream, calls on_end and frees the request. Call it only from the
 * loop. */
void grpc_request_end(struct grpc_request *request, enum lapse_code code, const char *message);
/* Runs the application's deferred callbacks for this request. May free the request. */
void grpc_request_run_deferred(struct grpc_request *request);

/* Input handlers, in the order in which HTTP/2 calls them. All except on_header may free the request. */
void grpc_request_on_header(struct grpc_request *request, struct slice name, struct slice value);
void grpc_request_on_data(struct grpc_request *request, struct slice bytes);
void grpc_request_on_stream_closed(struct grpc_request *request, uint32_t error_code);

/* Schedules on_writable if enough queued bytes have been sent. */
void grpc_request_on_data_sent(struct grpc_request *request);

#endif
