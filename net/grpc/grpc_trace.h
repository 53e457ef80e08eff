/* The ID that identifies a call to the client, the server and any proxy between them. Requests carry it as W3C trace
 * context (https://www.w3.org/TR/trace-context/), and responses as "x-request-id". */
#ifndef LAPSE_NET_GRPC_GRPC_TRACE_H
#define LAPSE_NET_GRPC_GRPC_TRACE_H

#include "base/bytes.h"

#define GRPC_TRACE_KEY "traceparent"
#define GRPC_REQUEST_ID_KEY "x-request-id"
#define GRPC_WAITED_KEY "x-lapse-waited-ms"

/* Size of a trace ID: 32 hexadecimal digits and a NUL. */
#define GRPC_TRACE_ID_SIZE 33
void grpc_trace_make(char id[GRPC_TRACE_ID_SIZE]);

/* Size of a traceparent. grpc_trace_format writes one for a new, unsampled trace that begins with this call. */
#define GRPC_TRACEPARENT_SIZE 56
void grpc_trace_format(const char id[GRPC_TRACE_ID_SIZE], char text[GRPC_TRACEPARENT_SIZE]);
/* Extracts the trace ID from a traceparent of the current or a later version. Returns false if it is malformed and must
 * be ignored. */
bool grpc_trace_parse(struct slice text, char id[GRPC_TRACE_ID_SIZE]);

#endif
