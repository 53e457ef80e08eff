/* The links between nodes, which carry Lapse's own frames (peer_frame.h, message.h) over mutual TLS.
 *
 * Each node dials every other node. It sends on the connections that it has dialed and receives on those that it has
 * accepted, so each direction can fail independently, as in the simulator. Frames are dropped while a link is down or
 * its queue is full, which the replica tolerates.
 *
 * The first frame in each direction is a Hello. The connection is closed, and both sides get a reason to log, in these
 * cases:
 * - The peer belongs to another cluster or uses another protocol version.
 * - The peer's release is too old for the cluster.
 * - The peer's node ID does not match its certificate (spiffe://DOMAIN/lapse/node/ID).
 * - Another process with the same identity is still connected. A process that reconnects replaces its own old
 *   connection.
 *
 * After the first Hello, the accepting side sends only further Hellos, which report its log's position and its health.
 *
 * Everything runs on the loop's thread. No callback runs inside a call to these functions. Unless noted otherwise,
 * callbacks may call any of them, including peers_close. */
#ifndef LAPSE_RAFT_PEERS_PEERS_H
#define LAPSE_RAFT_PEERS_PEERS_H

#include "net/tls/tls.h"
#include "raft/peers/directory_ids.h"
#include "raft/peers/peer_health.h"

struct peers;

struct peers_handler {
    /* Receives a complete frame of at most LIMIT_PEER_FRAME bytes, which is borrowed. An error closes the link with
     * that reason. */
    lapse_result (*on_frame)(void *arg, uint64_t from, struct slice frame, struct lapse_error *error);
    /* Reports a change of a link's state, for logs, metrics and Cluster.Status. `error` is borrowed, and is set if the
     * link was lost or refused. An outgoing link that stays down is reported once per reason. Refused incoming links,
     * whose `id` may be 0, and links of unconfigured nodes are reported at most LIMIT_PEER_REFUSALS times per 10 s. An
     * incoming link that replaces an earlier link from the same process is reported as up again, without a preceding
     * down. */
    void (*on_link)(void *arg, uint64_t id, bool outgoing, bool up, const struct lapse_error *error);
    /* Reports that a peer's process appears to have exited: neither link is up, and its machine refuses connections to
     * its port. It is called once for each time that the peer was connected. May be NULL. */
    void (*on_gone)(void *arg, uint64_t id);
    /* Validates the data directory (directory_ids.h) of a peer that was added with peers_set. An error rejects the
     * peer, and DATA_LOSS informs it that its directory was rolled back. If the callback is NULL, all peers are
     * accepted. The callback may block for a small write, and must not call any function of this module. */
    lapse_result (*on_directory)(void *arg, uint64_t id, const struct directory_claim *claim,
                                 struct lapse_error *error);
    /* Receives later reports of the peer's directory on an established link, if its position has advanced. May be
     * NULL. */
    void (*on_progress)(void *arg, uint64_t id, const struct directory_claim *claim);
    /* Returns true if a node whose highest feature level is `level` is too old for the cluster. The node is then
     * rejected with that reason. If the callback is NULL, no node is too old. The callback must not call any function
     * of this module. */
    bool (*is_too_old)(void *arg, uint32_t level);
    /* Returns true if a node that was not added with peers_set has been removed from the cluster. The node is then
     * rejected with that reason. If the callback is NULL, all unconfigured nodes may connect, as joining nodes do
     * before they are added. The callback must not call any function of this module. */
    bool (*was_removed)(void *arg, uint64_t id, uint64_t directory_id);
    /* Returns the latest locally applied configuration and its index, which each Hello to a configured peer carries
     * unless the slice is empty. The callback may be NULL, and must not call any function of this module. */
    struct slice (*members)(void *arg, uint64_t *index);
    /* Receives the latest configuration of peer `by` from a Hello on an established link. The bytes are not validated.
     * May be NULL. */
    void (*on_members)(void *arg, uint64_t by, uint64_t index, struct slice members);
    /* Receives a report that peer `by` has passed to peers_send_points. The bytes are not validated. May be NULL. */
    void (*on_points)(void *arg, uint64_t by, struct slice report);
    /* Reports, for each connection attempt, that peer `by` rejects this node as removed or too old. May be NULL. */
    void (*on_rejected)(void *arg, uint64_t by, bool removed);
    /* Reports that peer `by` has detected a rollback of this node's data directory. May be NULL. */
    void (*on_put_back)(void *arg, uint64_t by);
    /* Reports that peer `by` has recorded another data directory for this node, and has a longer log than this node had
     * at its start. May be NULL. */
    void (*on_recreated)(void *arg, uint64_t by);
    /* Returns true if another data directory is recorded for peer `id`. That peer has lost its data, so its refusals
     * do not reach on_rejected, on_put_back or on_recreated. May be NULL. */
    bool (*has_directory_changed)(void *arg, uint64_t id, uint64_t directory_id);
};

struct peers_options {
    uint64_t node_id;
    /* The cluster ID. It is empty for a joining node, which accepts the ID of any node with a valid certificate. */
    const char *cluster;
    const char *listen_host;
    uint16_t listen_port;         /* 0 selects a free port. */
    size_t queue_max;             /* Queued bytes per link beyond which frames are dropped. 0 selects 32 MiB. */
    uint32_t retry_ms_max;        /* Cap of the jittered reconnect backoff, which doubles from 4 ms. 0 selects 500. */
    uint32_t pending_max;         /* Connections without a valid Hello. 0 selects LIMIT_PENDING_CONNECTIONS. */
    uint64_t seed;                /* Seed for the jitter. */
    uint16_t login_port;          /* Announced to the other nodes, or 0 if this node has none. */
    uint64_t directory_id;        /* ID of this node's data directory. */
    struct log_position position; /* Position of this node's log at startup. */
    const char *release;          /* This program's version for display, or NULL. */
    const char *client_endpoint;  /* The "host:port" that is advertised to clients, or NULL. */
    uint64_t last_index;          /* Index of the last entry of this node's log at startup. */
};

/* Checks that the certificate belongs to the node with this ID. Returns FAILED_PRECONDITION with a message that names
 * the required principal. */
lapse_result peers_check_certificate(uint64_t node_id, const struct tls_identity *identity,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* Starts listening. Returns FAILED_PRECONDITION if `identity` does not belong to this node's ID, and UNAVAILABLE if the
 * port cannot be bound. */
lapse_result peers_start(uv_loop_t *loop, const struct peers_options *options, struct tls_identity *identity,
                         const struct peers_handler *handler, void *arg, struct peers **peers,
                         struct lapse_error *error) LAPSE_MUST_USE;
uint16_t peers_port(const struct peers *peers);
/* Adds a peer or changes its address ("host:port"), and starts dialing it. This node's own ID is ignored. */
lapse_result peers_set(struct peers *peers, uint64_t id, const char *address, struct lapse_error *error) LAPSE_MUST_USE;
void peers_remove(struct peers *peers, uint64_t id);
/* Queues a copy of a frame of 1 to LIMIT_PEER_FRAME bytes. The frame is dropped if the link is down or full. The
 * frames of one loop iteration are sent together. */
void peers_send(struct peers *peers, uint64_t to, struct slice frame);
/* Sets the durable log position that later Hellos carry. Call it before sending anything else that reveals the
 * position. */
void peers_set_position(struct peers *peers, struct log_position position);
/* Sets the measurements that later Hellos carry. */
void peers_set_health(struct peers *peers, const struct peer_health *health);
/* Sends this node's durable log position and health to all nodes that have a link to this node. */
void peers_send_position(struct peers *peers);
/* Like peers_send_position, and adds a report about enforcement points of at most 1 MiB. Delivery is best effort. */
void peers_send_points(struct peers *peers, struct slice report);
/* The latest Hello of a peer. peers_last_hello returns false unless the outgoing link to node `id` is up. */
struct peer_last_hello {
    struct log_position position;
    struct peer_health health;
    uint64_t received_ms; /* uv_now when it arrived. */
};
bool peers_last_hello(const struct peers *peers, uint64_t id, struct peer_last_hello *hello);
/* Applies a reloaded identity, and closes the links whose peer is not valid under it. If this node's certificate was
 * renewed, the other links are replaced, so that every peer sees the new certificate and no link closes when the old
 * one expires. */
void peers_set_identity(struct peers *peers, struct tls_identity *identity);
/* Returns the login port that node `id`, which may be this node, announced last. Returns 0 if it has none or has not
 * connected yet. */
uint16_t peers_login_port(const struct peers *peers, uint64_t id);
bool peers_is_up(const struct peers *peers, uint64_t id, bool outgoing);
/* Gets the validity of the certificate that node `id`, which may be this node, presented last. Returns false if it has
 * not connected yet. */
bool peers_certificate(const struct peers *peers, uint64_t id, struct validity *certificate);
/* What a node last reported about its program. peers_program returns false if the node has not connected yet. */
struct peer_program {
    uint32_t level; /* The highest feature level that it supports. */
    const char *release;
};
bool peers_program(const struct peers *peers, uint64_t id, struct peer_program *program);
/* Returns the client endpoint that node `id`, which may be this node, advertised last, or "" if it has not connected
 * yet. The string is valid until control returns to the loop. */
const char *peers_client_endpoint(const struct peers *peers, uint64_t id);
const struct tls_identity *peers_identity(const struct peers *peers);
/* Closes all links and the listener. The loop later calls `closed`, and no other callback runs. Until peers_free, the
 * other functions behave as if there were no peer, except that peers_port and peers_set_identity must not be called. */
void peers_close(struct peers *peers, void (*closed)(void *arg), void *arg);
/* Call this in or after the callback of peers_close. Accepts NULL. */
void peers_free(struct peers *peers);

#endif
