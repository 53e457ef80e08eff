/* A plain TCP connection, on a bench loop, to a peer whose protocol sends messages over one ordered stream (NATS).
 *
 *   closed --peer_link_open--> connecting --> greeting --peer_link_ready--> ready
 *      \_______________________|_____________|_______________________/
 *
 * The protocol sends the greeting and parses messages. The user (a writer or a watcher) receives the results through
 * callbacks. All code runs on the loop's thread. */
#ifndef LAPSE_BENCH_PEERS_PEER_LINK_H
#define LAPSE_BENCH_PEERS_PEER_LINK_H

#include "base/bytes.h"
#include "bench/harness/loop.h"
#include "net/stream.h"

struct bench_peer_link;

struct peer_link_protocol {
    /* Called when connected, to send the greeting with peer_link_write_now. */
    void (*greet)(struct bench_peer_link *link);
    /* Consumes the first message and returns its length, or 0 if it is incomplete. It may call peer_link_ready,
     * peer_link_break and the user's callbacks. */
    size_t (*take)(struct bench_peer_link *link, struct slice bytes);
};

/* These callbacks never run on the stack of a call into the link, except from peer_link_ready and from within
 * `take`. */
struct peer_link_user {
    void (*on_ready)(struct bench_peer_link *link);
    /* Called with the response to request `number`. `error` is NULL on success. */
    void (*on_answer)(struct bench_peer_link *link, uint32_t number, const struct lapse_error *error);
    void (*on_gone)(struct bench_peer_link *link, uint32_t item);
    /* Called when the connection has closed or could not be established. The link may then be reopened or freed. */
    void (*on_closed)(struct bench_peer_link *link, const struct lapse_error *why);
};

enum peer_link_state { LINK_CLOSED, LINK_CONNECTING, LINK_GREETING, LINK_READY };

struct bench_peer_link {
    const struct peer_link_protocol *protocol;
    const struct peer_link_user *user;
    uv_loop_t *loop;
    const char *address; /* The server's address; the string is borrowed. */
    struct stream *stream;
    enum peer_link_state state;
    bool ending;
    uint64_t id;         /* Unique in this process. */
    uint64_t position;   /* The last change that a watch has received; 0: none. The protocol maintains it. */
    int64_t received_ns; /* Time at which bytes last arrived. */
    struct buf rest;     /* An incomplete message. */
    struct buf waiting;  /* Bytes written before the link was ready. */
};

/* Initializes a closed link. `address` must outlive it. */
void peer_link_init(struct bench_peer_link *link, uv_loop_t *loop, const char *address,
                    const struct peer_link_protocol *protocol, const struct peer_link_user *user);
/* Frees the buffers of a closed link. */
void peer_link_free(struct bench_peer_link *link);

/* Gives a closed link a new ID, so that it does not receive messages for the old ID. */
void peer_link_renew(struct bench_peer_link *link);

/* Opens a link in the state LINK_CLOSED. Either on_ready or on_closed reports the outcome. */
void peer_link_open(struct bench_peer_link *link);
/* Closes the link immediately, after which the loop calls on_closed. Does nothing if it is already closed. */
void peer_link_close(struct bench_peer_link *link);
/* Like peer_link_close, with an error as the reason. */
void peer_link_break(struct bench_peer_link *link, enum lapse_code code, const char *format, ...) LAPSE_PRINTF(3, 4);

/* Queues bytes, which are sent when the link is ready. */
void peer_link_write(struct bench_peer_link *link, struct slice bytes);
/* Sends bytes without waiting until the link is ready, for greetings. */
void peer_link_write_now(struct bench_peer_link *link, struct slice bytes);
/* Marks the link as ready. The protocol calls it when the peer has responded to the greeting. */
void peer_link_ready(struct bench_peer_link *link);

/* Processes received bytes. The stream and tests call it. */
void peer_link_feed(struct bench_peer_link *link, struct slice bytes);

#endif
