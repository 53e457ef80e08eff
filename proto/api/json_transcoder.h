/* Serves the calls of lapse.v1 as JSON (json_call.h) in addition to gRPC.
 *
 * Any web page can make a browser send requests with a client certificate that the user selected earlier. Nodes serve
 * only programs, so nodes reject a request that has an Origin header or comes from another site. A mutating call must
 * be a POST with the Content-Type application/json, which a page cannot send without an Origin header. */
#ifndef LAPSE_PROTO_API_JSON_TRANSCODER_H
#define LAPSE_PROTO_API_JSON_TRANSCODER_H

#include "net/grpc/grpc_transcoder.h"

extern const struct grpc_transcoder json_transcoder;

/* The path and method-table entry that serve the OpenAPI 3.1 description of the calls to GET requests. */
#define OPENAPI_PATH "/openapi.json"
extern const struct grpc_method openapi_method;

#endif
