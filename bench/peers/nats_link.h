/* Implements the NATS client protocol (docs.nats.io, "Client Protocol") and the part of JetStream that a key-value
 * bucket needs. A key is a subject of a stream. A change is a published message that the stream acknowledges to an
 * inbox. A watch is a push consumer of the stream.
 *
 * The NATS C client is not used, because it passes each message to another thread, even when libuv reads its sockets.
 * The clients of the other systems have no such delay. */
#ifndef LAPSE_BENCH_PEERS_NATS_LINK_H
#define LAPSE_BENCH_PEERS_NATS_LINK_H

#include "bench/peers/peer_link.h"

#define NATS_BUCKET "items"
/* The interval of a watch's idle heartbeats, as in the client libraries. */
#define NATS_HEARTBEAT_NS 5000000000LL

extern const struct peer_link_protocol nats_protocol;

/* These functions send a request, whose `number` is passed to on_answer. No watcher receives the key of a `quiet`
 * item. */
void nats_put(struct bench_peer_link *link, uint32_t number, uint32_t item, bool quiet);
void nats_delete(struct bench_peer_link *link, uint32_t number, uint32_t item, bool quiet);
/* Starts a watch, which resumes after the link's position. After its response, on_gone is called for each deleted
 * item. */
void nats_watch(struct bench_peer_link *link, uint32_t number);

#endif
