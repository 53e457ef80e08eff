/* The inside of the links between nodes, shared by peers.c (the peers, closing and retries, the owner's API) and
 * peers_hello.c (the protocol on a link). */
#ifndef LAPSE_RAFT_PEERS_PEERS_INTERNAL_H
#define LAPSE_RAFT_PEERS_PEERS_INTERNAL_H

#include <sys/queue.h>

#include "raft/peers/peer_frame.h"
#include "raft/peers/peers.h"

#define HOST_SIZE 256

struct peer {
    struct peers *peers;
    uint64_t id;
    char host[HOST_SIZE];
    uint16_t port;
    struct link *out;  /* NULL: the retry timer runs */
    struct link *next; /* uses a new certificate, and replaces `out` once it is up; usually NULL */
    uv_timer_t retry;
    uint32_t retry_ms;
    bool known;                  /* our link was up since it was last found gone */
    bool refused;                /* the latest attempt to dial it was refused */
    struct validity certificate; /* the one it presented last: if it has expired, that is why there is no link */
    uint32_t level;              /* the highest feature level that its program knows; 0: not heard yet */
    char release[PEER_RELEASE_SIZE], client_endpoint[PEER_ENDPOINT_SIZE];
    uint64_t up_at; /* uv_now: when our link came up last */
    uint16_t login_port;
    uint64_t dropped;
    char last_error[LAPSE_ERROR_MESSAGE_SIZE]; /* reported already */
    LIST_ENTRY(peer) entry;
};

struct link {
    struct peers *peers;
    struct peer *peer; /* outgoing, until the peer is removed */
    bool outgoing;
    uint64_t id; /* 0: not known yet */
    struct stream *stream;
    uint64_t born; /* uv_now */
    bool up;
    bool ending;
    uint64_t instance;
    char cluster[CLUSTER_ID_SIZE];
    struct validity certificate; /* the peer's */
    struct peer_frame_reader reader;
    struct lapse_error why; /* our reason for ending it; if there is none, the stream's is used */
    LIST_ENTRY(link) entry;
};

struct peers {
    uv_loop_t *loop;
    uint64_t node_id;
    char cluster[CLUSTER_ID_SIZE];
    uint64_t instance, directory_id;
    struct log_position position, found;
    char release[PEER_RELEASE_SIZE], client_endpoint[PEER_ENDPOINT_SIZE];
    uint64_t random;
    uint16_t login_port;
    size_t queue_max;
    uint32_t retry_ms_max;
    struct tls_options tls;
    struct tls_identity *identity;
    struct tls_listener *listener;
    uv_timer_t idle_check;
    struct peers_handler handler;
    void *arg;
    LIST_HEAD(, peer) peers;
    LIST_HEAD(, link) links;
    uint64_t refusal_window;
    unsigned refusals;
    bool closing;
    unsigned alive; /* listener, timers and links that are not closed yet */
    void (*closed)(void *arg);
    void *closed_arg;
};

/* --- peers.c --- */
struct peer *peers_find(const struct peers *peers, uint64_t id);
/* The link from `id` that is up; NULL: none. */
struct link *peers_find_incoming(const struct peers *peers, uint64_t id);
void peers_report(struct peers *peers, uint64_t id, bool outgoing, bool up, const struct lapse_error *error);
/* `why` NULL: the link is up. */
void peers_report_incoming(const struct link *link, const struct lapse_error *why);
void peers_principal(const struct peers *peers, uint64_t id, char out[LIMIT_PRINCIPAL + 1]);
void peers_link_end(struct link *link, enum lapse_code code, const char *text);
/* Replaces our link to `id`, without interrupting sending, if `certificate` differs from the one that `id` presented on
 * that link. */
void peers_follow_renewal(struct peers *peers, uint64_t id, struct validity certificate);
/* `link`, which is its peer's `next`, is up: it replaces `out`. */
void peers_link_take_over(struct link *link);
/* Dials `id` now, if it is a peer that waits for its next attempt. */
void peers_dial_soon(struct peers *peers, uint64_t id);

/* --- peers_hello.c --- */
/* Sends a Hello. `refusal` is empty for an acceptance or a repeated Hello. */
void peers_link_hello(struct link *link, const char *refusal);
/* Queues a frame whole; false when there is no room. */
bool peers_link_write(struct link *link, struct slice payload);
void peers_link_opened(struct stream *stream, const struct stream_peer *remote);
void peers_link_data(struct stream *stream, struct slice bytes);

#endif
