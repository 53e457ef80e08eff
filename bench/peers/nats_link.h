/* NATS's client protocol (docs.nats.io, "Client Protocol") and the part of JetStream's that a key-value bucket needs: a
 * key is a subject of a stream, a change is a published message that the stream acknowledges to an inbox, and a watch
 * is a push consumer of the stream.
 *
 * NATS's own C client isn't used: it passes each message to another thread, even when libuv reads its sockets, and none
 * of the other systems' clients has that delay. */
#ifndef LAPSE_BENCH_PEERS_NATS_LINK_H
#define LAPSE_BENCH_PEERS_NATS_LINK_H

#include "bench/peers/peer_link.h"

#define NATS_BUCKET "items"
/* The interval of a watch's idle heartbeats, as in the client libraries. */
#define NATS_HEARTBEAT_NS 5000000000LL

extern const struct peer_link_protocol nats_protocol;

/* Requests; `number` comes back in on_answer. A `quiet` item's key is one that no watcher is told of. */
void nats_put(struct peer_link *link, uint32_t number, uint32_t item, bool quiet);
void nats_delete(struct peer_link *link, uint32_t number, uint32_t item, bool quiet);
/* From its answer on, on_gone for each item of the bucket that is deleted. Resumes after the link's position. */
void nats_watch(struct peer_link *link, uint32_t number);

#endif
