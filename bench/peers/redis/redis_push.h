/* Parses the messages that Redis pushes to a subscriber (RESP2): ["subscribe", channel, count] and ["message", channel,
 * key]. It performs no I/O. */
#ifndef LAPSE_BENCH_PEERS_REDIS_REDIS_PUSH_H
#define LAPSE_BENCH_PEERS_REDIS_REDIS_PUSH_H

#include "base/bytes.h"

enum redis_push_kind { REDIS_PUSH_SUBSCRIBED, REDIS_PUSH_MESSAGE };

struct redis_push {
    enum redis_push_kind kind;
    struct slice key; /* The key of a "message" push; it points into the input. */
};

#define REDIS_PUSH_MALFORMED SIZE_MAX

/* Parses the first push and returns its length, or 0 if it is incomplete. Returns REDIS_PUSH_MALFORMED for other input,
 * such as a server error, which starts with '-'. */
size_t redis_push_take(struct slice bytes, struct redis_push *push);

#endif
