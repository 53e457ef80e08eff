/* Database connections that stay open until the peer closes them. */
#ifndef LAPSE_BENCH_DATABASES_CONNECTIONS_H
#define LAPSE_BENCH_DATABASES_CONNECTIONS_H

#include <stdint.h>

#include "base/result.h"

struct connections;

/* Opens `n` connections, and returns when all are logged in. The first one is retried for up to `timeout_ms`. */
lapse_result connections_open(const char *conninfo, uint32_t n, uint32_t timeout_ms, struct connections **connections,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Waits until the peer has closed all connections. Sets `*last_ns` to the time (bench_now_ns) at which the last close
 * was detected. Returns DEADLINE_EXCEEDED with the number of open connections, or CANCELLED. */
lapse_result connections_wait_closed(struct connections *connections, uint32_t timeout_ms, int64_t *last_ns,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void connections_free(struct connections *connections);

#endif
