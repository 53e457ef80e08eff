/* The links between nodes: mutual TLS, our own frames, one connection in each direction that is wanted.
 *
 * Each node dials every other node and sends on the connection that it dialled; it receives on those it accepted. So a
 * link that breaks one way breaks one way only, as in the simulator. Frames are lost when a link is down or its queue
 * is full: the replica expects that.
 *
 *   4 bytes length (big-endian, of what follows) | payload (raft/peers/message.h decides what is in it)
 *
 * The first frame each way is a Hello {protocol version, cluster id, node id, instance, directory id, feature level}
 * (peer_frame.h): another cluster, another version, a program that is too old for the cluster, or an id that the
 * certificate (spiffe://DOMAIN/lapse/node/ID) does not contain ends the connection, with a reason for the log of both
 * sides. Two live processes with one identity: the newcomer is refused while the first one's connection lives; the same
 * process dialling anew replaces its old connection. The accepting side sends nothing on a connection except another
 * Hello when its log has grown.
 *
 * One thread: the loop's. No callback runs inside of a call; the handlers may call anything here, peers_close too. */
#ifndef LAPSE_RAFT_PEERS_PEERS_H
#define LAPSE_RAFT_PEERS_PEERS_H

#include "net/tls/tls.h"
#include "raft/peers/directory_ids.h"

struct peers;

struct peers_handler {
    /* A frame from node `from`, complete and within LIMIT_PEER_FRAME; borrowed. Anything but OK ends its link, with
     * that reason. */
    lapse_result (*on_frame)(void *arg, uint64_t from, struct slice frame, struct lapse_error *error);
    /* A link's state changed; for logs, metrics and Cluster.Status. `error` is set on a loss or refusal (borrowed). An
     * outgoing link that stays down is reported once for each reason; refused incoming ones (id 0 when not known), and
     * those of nodes that aren't set, at most LIMIT_PEER_REFUSALS times in 10 s. An incoming link that replaces one of
     * the same process is reported up again, without a down. */
    void (*on_link)(void *arg, uint64_t id, bool outgoing, bool up, const struct lapse_error *error);
    /* A peer's process appears to be gone: both links ended (or never existed), and its machine refuses our connection
     * to its port. Called once for each time that the peer was connected. May be NULL. */
    void (*on_gone)(void *arg, uint64_t id);
    /* A peer added with peers_set reports its data directory (directory_ids.h). Any result but OK rejects the peer, and
     * DATA_LOSS tells it that its directory was rolled back. NULL: all are accepted. May block for a small write; must
     * not call anything here. */
    lapse_result (*on_directory)(void *arg, uint64_t id, const struct directory_claim *claim,
                                 struct lapse_error *error);
    /* The peer reports it again, on a link that is up. May be NULL. */
    void (*on_progress)(void *arg, uint64_t id, const struct directory_claim *claim);
    /* Returns whether a node whose highest feature level is `level` is too old for the cluster. If so, it is rejected
     * and told why. NULL: no node is too old. Must not call anything here. */
    bool (*is_too_old)(void *arg, uint32_t level);
    /* Returns whether a node that was not added with peers_set was removed from the cluster. If so, it is rejected and
     * told why. NULL: all such nodes may link with us, as newcomers do while they wait to be added. Must not call
     * anything here. */
    bool (*was_removed)(void *arg, uint64_t id, uint64_t directory_id);
    /* Returns the newest configuration applied here, and its index. Each Hello to a peer added with peers_set carries
     * them, unless the slice is empty or this is NULL. Must not call anything here. */
    struct slice (*members)(void *arg, uint64_t *index);
    /* Peer `by` reports its newest configuration, in a Hello on a link that is up. The bytes are unchecked. May be
     * NULL. */
    void (*on_members)(void *arg, uint64_t by, uint64_t index, struct slice members);
    /* Peer `by` rejects this node as removed or as too old; called at each attempt to dial it. May be NULL. */
    void (*on_turned_away)(void *arg, uint64_t by, bool removed);
    /* Peer `by` says that our data directory was rolled back to an older state. May be NULL. */
    void (*on_put_back)(void *arg, uint64_t by);
};

struct peers_options {
    uint64_t node_id;
    const char *cluster; /* cluster id; empty for a newcomer: it accepts the one it is told by nodes whose certificates
                            verify */
    const char *listen_host;
    uint16_t listen_port;         /* 0: any */
    size_t queue_max;             /* bytes a link may have queued before frames are dropped; 0: 32 MiB */
    uint32_t retry_ms_max;        /* reconnect back-off cap; 0: 500 (starts at 4, doubles, jitter) */
    uint64_t seed;                /* for the jitter */
    uint16_t login_port;          /* Announced to the other nodes; 0: this node has none. */
    uint64_t directory_id;        /* of our data directory */
    struct log_position position; /* of our log, as it was found */
    const char *release;          /* our version, for people; NULL: not sent */
    const char *client_endpoint;  /* The "host:port" that we advertise to clients; NULL: not sent. */
};

/* Checks that the certificate fits a node with this id. If not: FAILED_PRECONDITION, with a message that names the
 * certificate it needs. */
lapse_result peers_check_certificate(uint64_t node_id, const struct tls_identity *identity,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* `identity` must be that of this node's id: FAILED_PRECONDITION otherwise. UNAVAILABLE when the port can't be
 * bound. */
lapse_result peers_start(uv_loop_t *loop, const struct peers_options *options, struct tls_identity *identity,
                         const struct peers_handler *handler, void *arg, struct peers **peers,
                         struct lapse_error *error) LAPSE_MUST_USE;
uint16_t peers_port(const struct peers *peers);
/* Sets (or moves) a peer's address "host:port"; dials it from now on. Our own id is ignored. */
lapse_result peers_set(struct peers *peers, uint64_t id, const char *address, struct lapse_error *error) LAPSE_MUST_USE;
void peers_remove(struct peers *peers, uint64_t id);
/* Queues one frame of 1 to LIMIT_PEER_FRAME bytes (copied); dropped and counted when the link is down or full. Frames
 * of one loop iteration leave together. */
void peers_send(struct peers *peers, uint64_t to, struct slice frame);
/* Sets our log's position on disk, which each Hello carries from now on. Call it before sending anything else that
 * reveals the position. */
void peers_set_position(struct peers *peers, struct log_position position);
/* Sends the position to all nodes that are linked with us. */
void peers_tell_position(struct peers *peers);
/* Returns the number of frames to `id` that were dropped since peers_set; 0 for an unknown peer. */
uint64_t peers_dropped(const struct peers *peers, uint64_t id);
/* The newcomer has learned its cluster id; links with another cluster end. */
void peers_set_cluster(struct peers *peers, const char *cluster);
/* For a reload: ends the links whose peer is not valid under the new identity. If our certificate was renewed, new
 * links replace the others, so that every peer sees the new certificate and no link ends when the old one expires. */
void peers_set_identity(struct peers *peers, struct tls_identity *identity);
/* Returns the login port that `id` announced last, or our own. Returns 0 if it has none or has not connected yet. */
uint16_t peers_login_port(const struct peers *peers, uint64_t id);
bool peers_is_up(const struct peers *peers, uint64_t id, bool outgoing);
/* Gets the validity of the certificate that `id` presented last, or of our own. Returns false if there was no link with
 * it yet. */
bool peers_certificate(const struct peers *peers, uint64_t id, struct validity *certificate);
/* What `id` last reported about its program. peers_program() returns false if there was no link with it yet. */
struct peer_program {
    uint32_t level; /* the highest feature level that it knows */
    const char *release;
};
bool peers_program(const struct peers *peers, uint64_t id, struct peer_program *program);
/* Returns the client endpoint that node `id` has advertised last, or our own. It is "" before the first link with that
 * node, and is valid until the loop continues. */
const char *peers_client_endpoint(const struct peers *peers, uint64_t id);
const struct tls_identity *peers_identity(const struct peers *peers);
/* Closes all; `closed` from the loop; no callbacks afterwards. */
void peers_close(struct peers *peers, void (*closed)(void *arg), void *arg);

#endif
