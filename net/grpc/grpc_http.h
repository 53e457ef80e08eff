/* Server internals for a call that arrives as plain HTTP (grpc_transcoder.h). grpc_call.c owns the call and uses these
 * functions wherever plain HTTP differs from gRPC.
 *
 * An HTTP response begins with its status, so a unary response stays in the outbox until the call is finished. A
 * streaming response begins with its first message. If the stream finishes before that, its status becomes the HTTP
 * status. */
#ifndef LAPSE_NET_GRPC_GRPC_HTTP_H
#define LAPSE_NET_GRPC_GRPC_HTTP_H

#include "net/grpc/grpc_call.h"
#include "net/grpc/grpc_transcoder.h"

struct grpc_http {
    struct grpc_http_request request;
    struct buf body;
    size_t header_bytes; /* Size of the copies of the query and the headers. */
    int64_t alive_ms;    /* For a stream, the time of the next keepalive check. */
    max_align_t state[]; /* Per-call state of the transcoder. */
};

/* grpc_http_on_path records a path that matches no method exactly, and grpc_http_on_header records each header that
 * gRPC does not use. Both are called before it is known whether the call is gRPC. */
void grpc_http_on_path(struct grpc_call *call, struct slice path);
void grpc_http_on_header(struct grpc_call *call, struct slice name, struct slice value);
/* Frees the recorded HTTP state, because the call is gRPC or has ended. */
void grpc_http_free(struct grpc_call *call);

/* Makes the call a plain HTTP call once its headers are complete. The call can then be finished or begun. */
void grpc_http_prepare(struct grpc_call *call);
/* Begins a prepared call. Returns false if the call was rejected. */
bool grpc_http_begin(struct grpc_call *call);
void grpc_http_on_data(struct grpc_call *call, struct slice bytes);
/* Converts the complete request body to a message in the inbox. Returns false if the call was rejected. */
bool grpc_http_read(struct grpc_call *call);

/* Converts and queues a response message. Returns false if the queue is now full. */
bool grpc_http_send(struct grpc_call *call, struct slice message);
/* Completes the response after the call's status has been set. `detail` may be NULL. */
void grpc_http_finish(struct grpc_call *call, const char *message, const struct grpc_detail *detail);

int64_t grpc_http_due_ms(const struct grpc_call *call);
void grpc_http_send_keepalive(struct grpc_call *call, int64_t now_ms);

#endif
