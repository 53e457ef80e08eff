/* Structured details of an error (https://grpc.io/docs/guides/error/#richer-error-model). The trailer holds a
 * google.rpc.Status, which repeats the code and the message, and has a google.protobuf.Any for each detail. */
#ifndef LAPSE_NET_GRPC_GRPC_DETAIL_H
#define LAPSE_NET_GRPC_GRPC_DETAIL_H

#include "base/bytes.h"

#define GRPC_DETAILS_KEY "grpc-status-details-bin"

struct grpc_detail {
    const char *type;   /* The message's full name, such as "lapse.v1.OutcomeDetail". */
    struct slice value; /* The encoded message. */
};

struct grpc_call;
struct grpc_request;

/* Works like grpc_call_finish, and also sends `detail` unless it is NULL. */
void grpc_call_finish_with_detail(struct grpc_call *call, enum lapse_code code, const char *message,
                                  const struct grpc_detail *detail);
/* Finds the detail of this type in the server's status. Call it from on_end, during which `*value` is valid. */
bool grpc_request_find_detail(const struct grpc_request *request, const char *type, struct slice *value);

/* Returns the trailer's value as a new string, which the caller frees. */
char *grpc_details_encode(enum lapse_code code, const char *message, const struct grpc_detail *detail);
/* Replaces `status` with the google.rpc.Status in an untrusted trailer, whose base64 may lack its padding. `status` is
 * empty if the trailer is malformed or too long. */
void grpc_details_decode(struct slice trailer, struct buf *status);
/* Finds the first detail of this type. `*value` points into `status`. */
bool grpc_details_find(struct slice status, const char *type, struct slice *value);

#endif
