/* Implements grpc.reflection.v1 and v1alpha, which let grpcurl and similar tools list and call the services without
 * .proto files.
 *
 * Add both entries to the server's method table; they need no state. Requests for unsupported features, such as
 * extensions, receive an error_response. */
#ifndef LAPSE_PROTO_API_REFLECTION_H
#define LAPSE_PROTO_API_REFLECTION_H

#include "net/grpc/grpc_server.h"

#define REFLECTION_METHODS 2
extern const struct grpc_method reflection_methods[REFLECTION_METHODS];

/* Appends the response to one ServerReflectionRequest. Returns INVALID_ARGUMENT if the request is malformed. The
 * function is exported for tests. */
lapse_result reflection_respond(struct slice request, struct buf *out, struct lapse_error *error) LAPSE_MUST_USE;

#endif
