/* gRPC calls by method and code, under the names that gRPC's servers in Go have, etcd's among them: dashboards know
 * them. A method is a row of the server's table, so the labels are as many as the schema has.
 *
 *   grpc_server_started_total      calls begun
 *   grpc_server_handled_total      calls ended, by grpc_code, too: "Canceled" when the client left before the answer
 *   grpc_server_handling_seconds   how long unary calls took; a stream's length says nothing
 *
 * Any thread. */
#ifndef LAPSE_NODE_SHARED_CALL_METRICS_H
#define LAPSE_NODE_SHARED_CALL_METRICS_H

#include "base/exposition.h"
#include "net/grpc/grpc_server.h"

/* All servers of the process have the same table: each passes it in when it starts. Borrows the paths for ever. */
void call_metrics_name(const struct grpc_method *methods, size_t n);
void call_metrics_begun(size_t method);
void call_metrics_ended(size_t method, enum lapse_code code, int64_t took_us);
void call_metrics_write(struct exposition *page);

#endif
