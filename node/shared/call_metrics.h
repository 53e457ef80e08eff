/* Metrics of gRPC calls by method and code. They have the same names as in Go gRPC servers such as etcd, so existing
 * dashboards work. Only the methods in the server's table are counted, so clients cannot create new label values.
 *
 *   grpc_server_started_total      calls started
 *   grpc_server_handled_total      calls completed, also by grpc_code ("Canceled" if the client left first)
 *   grpc_server_handling_seconds   duration of unary calls; that of a stream is not meaningful
 *
 * All functions are thread-safe. */
#ifndef LAPSE_NODE_SHARED_CALL_METRICS_H
#define LAPSE_NODE_SHARED_CALL_METRICS_H

#include "base/exposition.h"
#include "net/grpc/grpc_server.h"

/* Registers the table of methods. Each server calls it at startup, and all must pass the same table. The paths are
 * borrowed permanently. */
void call_metrics_name(const struct grpc_method *methods, size_t n);
void call_metrics_begun(size_t method);
void call_metrics_ended(size_t method, enum lapse_code code, int64_t took_us);
void call_metrics_write(struct exposition *page);

#endif
