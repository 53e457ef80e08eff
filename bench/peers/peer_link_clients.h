/* Writers and watchers over links: the parts of struct system_kind that do not depend on the protocol. */
#ifndef LAPSE_BENCH_PEERS_PEER_LINK_CLIENTS_H
#define LAPSE_BENCH_PEERS_PEER_LINK_CLIENTS_H

#include "bench/harness/system.h"
#include "bench/peers/peer_link.h"
#include "bench/peers/peer_pending.h"

/* --- writers ------------------------------------------------------------------------------------------------------ */

struct peer_link_writer {
    struct bench_peer_link link;
    struct peer_pending pending;
    struct bench_loop *loop;
    struct bench_gate *gate;
    bool opening, closing;
    struct lapse_error error;
};

/* Opens a writer from the scenario's thread, and returns when it is connected. A disconnected writer reconnects on its
 * next request. After a failure, the writer is already closed. */
lapse_result peer_writer_open(struct peer_link_writer *writer, struct bench_loop *loop, const char *address,
                              const struct peer_link_protocol *protocol, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes the writer. Requests in flight fail with CANCELLED before this returns. */
void peer_writer_close(struct peer_link_writer *writer);
/* Registers a request and returns its number. The caller encodes the request and passes it to peer_link_write. Call it
 * on the loop. */
uint32_t peer_writer_number(struct peer_link_writer *writer, system_done done, void *arg);

/* --- watchers ----------------------------------------------------------------------------------------------------- */

struct peer_link_watchers_options {
    const struct peer_link_protocol *protocol;
    int64_t silence_timeout_ns; /* A watcher resumes at the next node if it receives no data for this time. */
    /* Sends the subscription once the link is ready. The next on_answer, with any number, confirms it. */
    void (*subscribe)(struct bench_peer_link *link);
};

/* These implement watchers_open and watchers_close of struct system_kind. `options` must outlive the watchers. */
lapse_result peer_watchers_open(const struct peer_link_watchers_options *options, struct system *system,
                                struct bench_loop *loop, uint32_t n, uint32_t node, system_gone gone, void *args,
                                size_t size, struct system_watcher **watchers,
                                struct lapse_error *error) LAPSE_MUST_USE;
void peer_watchers_close(struct system_watcher *watchers);

#endif
