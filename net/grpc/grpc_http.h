/* Inside of the server: a call that came as plain HTTP, from its headers to the end of its answer (grpc_transcoder.h).
 * grpc_call.c owns the call and calls this file wherever plain HTTP differs from gRPC.
 *
 * A unary answer begins with its status, so its message waits in the outbox until the call is finished. A stream begins
 * with its first message; if it ends before that, its status is sent as the HTTP status. */
#ifndef LAPSE_NET_GRPC_GRPC_HTTP_H
#define LAPSE_NET_GRPC_GRPC_HTTP_H

#include "net/grpc/grpc_call.h"
#include "net/grpc/grpc_transcoder.h"

struct grpc_http {
    struct grpc_http_request request;
    struct buf body;
    int64_t alive_ms;    /* for a stream: when to check whether it is idle */
    max_align_t state[]; /* the transcoder's */
};

/* Called while it is not yet known whether this is a gRPC call: with the path, if it does not exactly match a method's,
 * and with each header that gRPC doesn't use. */
void grpc_http_on_path(struct grpc_call *call, struct slice path);
void grpc_http_on_header(struct grpc_call *call, struct slice name, struct slice value);
/* The call is a gRPC call, or has ended: forgets anything that was recorded. */
void grpc_http_forget(struct grpc_call *call);

/* The call is plain HTTP. Returns false if it was refused. */
bool grpc_http_begin(struct grpc_call *call);
void grpc_http_on_data(struct grpc_call *call, struct slice bytes);
/* The request is complete: puts its message into the inbox. Returns false if the call was refused. */
bool grpc_http_read(struct grpc_call *call);

/* As grpc_call_send. */
bool grpc_http_send(struct grpc_call *call, struct slice message);
/* The call has its status. */
void grpc_http_finish(struct grpc_call *call, const char *message);

int64_t grpc_http_due_ms(const struct grpc_call *call);
void grpc_http_act(struct grpc_call *call, int64_t now_ms);

#endif
