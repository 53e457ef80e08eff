/* Manages many watchers of one peer, on one loop. They are opened in batches, because a listener's backlog is short,
 * and closed all at once. A kind opens and closes a single watcher. The fleet counts them, waits for them, and keeps
 * the first failure.
 *
 *   peer_fleet_open --> dial(i) --> peer_fleet_mark_ready | peer_fleet_failed          (on the loop)
 *   peer_fleet_close --> hang_up(i) --> peer_fleet_closed
 *
 * The fleet is embedded in the kind's own struct. */
#ifndef LAPSE_BENCH_PEERS_PEER_FLEET_H
#define LAPSE_BENCH_PEERS_PEER_FLEET_H

#include "bench/peers/peer.h"

struct peer_fleet;

struct peer_fleet_ops {
    /* Starts to open watcher i. */
    void (*dial)(struct peer_fleet *fleet, uint32_t i);
    /* Starts to close watcher i, after which the loop calls peer_fleet_closed. Returns false if the watcher is not
     * open. */
    bool (*hang_up)(struct peer_fleet *fleet, uint32_t i);
};

struct peer_fleet {
    const struct peer_fleet_ops *ops;
    struct peer *peer;
    struct bench_loop *loop;
    uint32_t n, node; /* If `node` is 0, the watchers are spread over all nodes. */
    uint32_t begun, n_ready;
    struct bench_gate *opening; /* Set while peer_fleet_open waits. */
    struct bench_gate *closing; /* Set while peer_fleet_close waits. */
    struct lapse_error error;   /* The first failure during opening. */
};

/* Returns the node of watcher i, from 1. */
uint32_t peer_fleet_node(const struct peer_fleet *fleet, uint32_t i);

/* Opens all watchers, and returns when they are established. The caller sets the members from `ops` to `node`, and
 * zeroes the rest. Fails with UNAVAILABLE or CANCELLED; call peer_fleet_close in that case too. */
lapse_result peer_fleet_open(struct peer_fleet *fleet, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes all watchers. It waits for them even after a signal, because they are in use until they are closed. */
void peer_fleet_close(struct peer_fleet *fleet);

/* Reports that a watcher is established. Call it on the loop, at most once per watcher. */
void peer_fleet_mark_ready(struct peer_fleet *fleet);
/* Reports that watcher i has failed. It has an effect only during opening. */
void peer_fleet_failed(struct peer_fleet *fleet, uint32_t i, const char *why);
/* Reports that a watcher has closed. It has an effect only while peer_fleet_close waits. */
void peer_fleet_closed(struct peer_fleet *fleet);

#endif
