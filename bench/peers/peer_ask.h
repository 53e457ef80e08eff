/* A short exchange with a server from the scenario's thread: who leads, are you ready, make this bucket. */
#ifndef LAPSE_BENCH_PEERS_PEER_ASK_H
#define LAPSE_BENCH_PEERS_PEER_ASK_H

#include "base/bytes.h"

/* Connects to `address` ("127.0.0.1:4222"), sends `request`, and reads into `answer` (NUL-terminated) until it contains
 * `enough` (NULL: until the other side closes) or is full. UNAVAILABLE when nobody listens, or when nothing comes for a
 * second; then `answer` has what came before. */
lapse_result peer_ask(const char *address, const char *request, const char *enough, char *answer, size_t size,
                      struct lapse_error *error) LAPSE_MUST_USE;
/* The same with a timeout of `silence_s` seconds. */
lapse_result peer_ask_within(const char *address, uint32_t silence_s, const char *request, const char *enough,
                             char *answer, size_t size, struct lapse_error *error) LAPSE_MUST_USE;

/* The text behind `"name":` in JSON that a server wrote, up to its end quote; false when it isn't there. */
bool peer_json_text(const char *json, const char *name, char *out, size_t size);

#endif
