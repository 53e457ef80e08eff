/* Inside of the server: one connection and its calls. grpc_server.c owns the connection (callbacks of HTTP/2, time,
 * shutdown), grpc_call.c one call.
 *
 *   headers --> request --> answering --> finished --> gone
 *
 * headers:   being received; what is wrong with them is noted
 * request:   the application may get messages
 * answering: the response has begun
 * finished:  a status is set and on its way
 * gone:      nghttp2 closed the stream; the call is freed
 * The application's on_close comes when the call is gone, or earlier when its deadline passes. */
#ifndef LAPSE_NET_GRPC_GRPC_CALL_H
#define LAPSE_NET_GRPC_GRPC_CALL_H

#include "net/grpc/grpc_inbox.h"
#include "net/grpc/grpc_outbox.h"
#include "net/grpc/grpc_server.h"
#include "net/http2/h2.h"

struct grpc_connection {
    struct h2 h2; /* first */
    const struct grpc_method *methods;
    size_t n_methods;
    struct grpc_server_limits limits; /* zeros replaced by defaults */
    struct grpc_server_handler handler;
    void *owner;
    struct grpc_call *calls;    /* all */
    struct grpc_call *writable; /* calls that get on_writable in the next turn */
    uint32_t n_calls;
    size_t queued_bytes; /* in all outboxes */
    uint64_t body_bytes; /* of plain HTTP requests that aren't complete yet */
    int64_t opened_ms;
    int64_t shutdown_at_ms; /* INT64_MAX: not shutting down */
    bool settled;           /* the client's first SETTINGS arrived */
};

struct grpc_http;

struct grpc_call {
    struct grpc_call *next, **link; /* in connection->calls */
    struct grpc_call *next_writable;
    struct grpc_connection *connection;
    const struct grpc_method *method; /* NULL: unknown path */
    void *data;
    int32_t stream_id;
    /* What the headers said. */
    bool is_post : 1, is_get : 1, is_grpc : 1, has_te : 1;
    bool bad_encoding : 1, bad_timeout : 1, flagged : 1;
    /* Progress of the request. */
    bool headers_done : 1, request_done : 1, has_message : 1;
    /* Progress of the answer. */
    bool answering : 1, deferred : 1, finished : 1;
    bool reset_after : 1; /* the client need not go on sending */
    bool app_knows : 1;   /* the application must get an on_close */
    bool wants_writable : 1, in_writable : 1;
    int64_t begun_ms;
    int64_t admitted_us; /* when handler.admit was asked; 0: it was not */
    int64_t message_ms;  /* when the incomplete message began */
    int64_t progress_ms; /* when bytes of the answer were last sent */
    int64_t deadline_ms; /* INT64_MAX: none */
    struct grpc_inbox inbox;
    struct grpc_outbox outbox;
    struct grpc_http *http; /* grpc_http.h; NULL: it is a gRPC call */
    enum lapse_code status;
    char *status_text;             /* percent-encoded; NULL: none */
    int64_t waited_ms;             /* how long it waited for its turn, as reported by the application */
    char id[LIMIT_REQUEST_ID + 1]; /* "": neither side has set it, and it has not been generated yet */
};

struct grpc_call *grpc_call_new(struct grpc_connection *connection, int32_t stream_id);
/* The stream is closed, or the connection is gone. */
void grpc_call_gone(struct grpc_call *call);

/* Input, in HTTP/2's order. */
void grpc_call_on_header(struct grpc_call *call, struct slice name, struct slice value);
void grpc_call_on_headers_done(struct grpc_call *call);
void grpc_call_on_data(struct grpc_call *call, struct slice bytes);
void grpc_call_on_half_close(struct grpc_call *call);

/* Output, for nghttp2's callbacks. */
void grpc_call_on_data_sent(struct grpc_call *call, size_t len);

/* For grpc_http.c, which does the same for plain HTTP. */
const struct grpc_method *grpc_call_find_method(const struct grpc_connection *connection, struct slice path);
void grpc_call_refuse_message(struct grpc_call *call, enum lapse_code code, const char *message);
/* Takes over the caller's reference; as grpc_call_send, but nothing is sent yet. */
bool grpc_call_queue(struct grpc_call *call, struct blob *message);
/* Sends these fields, to which it adds the call's id, and then what is queued. */
#define GRPC_ANSWER_FIELDS 6
void grpc_call_begin_answer(struct grpc_call *call, nghttp2_nv fields[GRPC_ANSWER_FIELDS], size_t n);
/* There is more to send. */
void grpc_call_continue(struct grpc_call *call);
/* Drops what is queued. */
void grpc_call_clear(struct grpc_call *call);

/* The first returns when something is next due on this call. The second acts on it, and returns false if it had to end
 * the connection. */
int64_t grpc_call_due_ms(const struct grpc_call *call);
bool grpc_call_act(struct grpc_call *call, int64_t now_ms);

#endif
