/* Tracks requests that wait for a response. They are numbered 0, 1, 2, ... as they are sent, and responses may arrive
 * in any order. */
#ifndef LAPSE_BENCH_PEERS_PEER_PENDING_H
#define LAPSE_BENCH_PEERS_PEER_PENDING_H

#include "bench/harness/system.h"

struct peer_pending {
    struct peer_pending_one {
        system_done done; /* The request's callback; NULL once the response has arrived. */
        void *arg;
    } *list; /* Indexed by number modulo capacity, which is a power of two. */
    uint32_t capacity;
    uint32_t first, next; /* Only numbers in [first, next) may be pending. */
};

uint32_t peer_pending_add(struct peer_pending *pending, system_done done, void *arg);
/* Calls the request's `done`. Does nothing if the number is not pending. */
void peer_pending_finish(struct peer_pending *pending, uint32_t number, const struct lapse_error *error);
/* Completes all currently pending requests, but not those that the callbacks add. */
void peer_pending_finish_all(struct peer_pending *pending, const struct lapse_error *error);
void peer_pending_free(struct peer_pending *pending);

#endif
