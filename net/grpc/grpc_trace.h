/* The id by which both sides, and any proxy between them, know a call: W3C's trace context
 * (https://www.w3.org/TR/trace-context/) on its way in, "x-request-id" on the way back. */
#ifndef LAPSE_NET_GRPC_GRPC_TRACE_H
#define LAPSE_NET_GRPC_GRPC_TRACE_H

#include "base/bytes.h"

#define GRPC_TRACE_KEY "traceparent"
#define GRPC_REQUEST_ID_KEY "x-request-id"
#define GRPC_WAITED_KEY "x-lapse-waited-ms"

/* 32 hexadecimal digits. */
#define GRPC_TRACE_ID_SIZE 33
void grpc_trace_make(char id[GRPC_TRACE_ID_SIZE]);

/* The traceparent that a client sends for a new, unsampled trace that begins with this call. */
#define GRPC_TRACEPARENT_SIZE 56
void grpc_trace_format(const char id[GRPC_TRACE_ID_SIZE], char text[GRPC_TRACEPARENT_SIZE]);
/* Extracts the trace id, also from a later version of the format. Returns false if the text is malformed and must be
 * ignored. */
bool grpc_trace_parse(struct slice text, char id[GRPC_TRACE_ID_SIZE]);

#endif
