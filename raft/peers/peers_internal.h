/* Private declarations of peers.c (peers, closing, retries and the public functions) and peers_hello.c (the protocol on
 * a link). */
#ifndef LAPSE_RAFT_PEERS_PEERS_INTERNAL_H
#define LAPSE_RAFT_PEERS_PEERS_INTERNAL_H

#include <sys/queue.h>

#include "net/host_port.h"
#include "raft/peers/peer_frame.h"
#include "raft/peers/peers.h"

struct transport_peer {
    struct peers *peers;
    uint64_t id;
    char host[HOST_SIZE];
    uint16_t port;
    struct peer_link *out;  /* The outgoing link, or NULL while the retry timer runs. */
    struct peer_link *next; /* A link with a renewed certificate that replaces `out` once it is up, or NULL. */
    uv_timer_t retry;
    uint32_t retry_ms;
    bool known;   /* The outgoing link has been up since on_gone was last called. */
    bool refused; /* The latest connection attempt was refused. */
    /* Validity of the certificate that the peer presented last. If it has expired, that explains why the link is
     * down. */
    struct validity certificate;
    uint32_t level; /* The highest feature level that the peer supports, or 0 before its first Hello. */
    char release[PEER_RELEASE_SIZE], client_endpoint[PEER_ENDPOINT_SIZE];
    uint64_t up_at; /* uv_now when the outgoing link last came up. */
    uint16_t login_port;
    char last_error[LAPSE_ERROR_MESSAGE_SIZE]; /* The error that was reported last. */
    LIST_ENTRY(transport_peer) entry;
};

struct peer_link {
    struct peers *peers;
    struct transport_peer *peer; /* Set for an outgoing link until the peer is removed. */
    bool outgoing;
    uint64_t id; /* The peer's node ID, or 0 until it is known. */
    struct stream *stream;
    uint64_t created_ms; /* uv_now when the link was created. */
    bool up;
    bool ending;
    uint64_t instance;
    char cluster[CLUSTER_ID_SIZE];
    struct validity certificate; /* Validity of the peer's certificate. */
    struct peer_last_hello last_hello;
    struct peer_frame_reader reader;
    struct lapse_error close_reason; /* The local reason for closing, which overrides the stream's. */
    LIST_ENTRY(peer_link) entry;
};

struct peers {
    uv_loop_t *loop;
    uint64_t node_id;
    char cluster[CLUSTER_ID_SIZE];
    uint64_t instance, directory_id;
    struct log_position position, found;
    /* The highest index that the log has had, and its last index at startup. Unlike the index of a position, they do
     * not return to 0 in a new term. */
    uint64_t last_index, found_last_index;
    struct peer_health health;
    struct slice points; /* The argument of peers_send_points while that function runs; otherwise empty. */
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
    LIST_HEAD(, transport_peer) peers;
    LIST_HEAD(, peer_link) links;
    uint64_t refusal_window;
    unsigned refusals;
    bool closing;
    unsigned alive; /* Number of listeners, timers and links that are not closed yet. */
    void (*closed)(void *arg);
    void *closed_arg;
};

/* --- peers.c ------------------------------------------------------------------------------------------------------ */
struct transport_peer *peers_find(const struct peers *peers, uint64_t id);
/* Returns the established incoming link from `id`, or NULL. */
struct peer_link *peers_find_incoming(const struct peers *peers, uint64_t id);
void peers_report(struct peers *peers, uint64_t id, bool outgoing, bool up, const struct lapse_error *error);
/* Reports the state of an incoming link. `cause` is NULL if the link is up. */
void peers_report_incoming(const struct peer_link *link, const struct lapse_error *cause);
void peers_principal(const struct peers *peers, uint64_t id, char out[LIMIT_PRINCIPAL + 1]);
void peers_link_end(struct peer_link *link, enum lapse_code code, const char *text);
/* Replaces the outgoing link to `id`, without interrupting sending, if `certificate` differs from the one that the peer
 * presented on that link. */
void peers_follow_renewal(struct peers *peers, uint64_t id, struct validity certificate);
/* Makes `link` the peer's current outgoing link (`out`) if it is the pending replacement (`next`). Call it when the
 * link is up. */
void peers_link_take_over(struct peer_link *link);
/* Dials `id` immediately if it is a peer that is waiting for a retry. */
void peers_dial_soon(struct peers *peers, uint64_t id);

/* --- peers_hello.c ------------------------------------------------------------------------------------------------ */
/* Sends a Hello. `refusal` is empty for an acceptance or a repeated Hello. */
void peers_link_hello(struct peer_link *link, const char *refusal);
/* Queues a whole frame. Returns false if the queue is full or the stream is closing. */
bool peers_link_write(struct peer_link *link, struct slice payload);
void peers_link_opened(struct stream *stream, const struct stream_peer *remote);
void peers_link_data(struct stream *stream, struct slice bytes);

#endif
