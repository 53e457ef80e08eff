/* Short blocking requests from the scenario's thread, for example to find the leader, check readiness or create a
 * bucket. */
#ifndef LAPSE_BENCH_PEERS_PEER_QUERY_H
#define LAPSE_BENCH_PEERS_PEER_QUERY_H

#include "base/bytes.h"

/* Connects to `address` ("127.0.0.1:4222") and sends `request`. Reads into `answer` (NUL-terminated) until it contains
 * `enough` or is full. If `enough` is NULL, reads until the server closes the connection. Returns UNAVAILABLE if the
 * connection fails or no data arrives for one second; `answer` then holds the data received so far. */
lapse_result peer_query(const char *address, const char *request, const char *enough, char *answer, size_t size,
                        struct lapse_error *error) LAPSE_MUST_USE;

/* Copies the string value that follows `"name":` in a server's JSON. Returns false if there is none. */
bool peer_json_text(const char *json, const char *name, char *out, size_t size);

#endif
