/* The bytes of a peer link: frames, and the Hello that comes first. Pure; peers.c moves them.
 *
 *   4 bytes length (big-endian, of what follows, never 0) | payload
 *
 * Hello is a protobuf message: 1 version, 2 cluster id, 3 node id, 4 instance (fixed64), 5 refusal (text), 6 directory
 * id (fixed64), 7 and 8 its log's position (both: raft/peers/directory_ids.h), 9 the highest feature level that the
 * node knows, 10 its release (text), 11 and 12 its log's position when the process started, 13 and 14 the newest
 * configuration that it has applied, and that one's index, 15 its client endpoint. Fields that a newer release adds are skipped here, and only
 * here: in other frames they wait for the feature level. The instance is drawn at random when a process starts: it
 * distinguishes a process that dials again from a second process with the same identity. A refusal is sent back instead
 * of an acceptance, for the other side's log. */
#ifndef LAPSE_RAFT_PEERS_PEER_FRAME_H
#define LAPSE_RAFT_PEERS_PEER_FRAME_H

#include "base/wire.h"
#include "raft/log/log.h"
#include "raft/peers/directory_ids.h"

#define PEER_PROTOCOL_VERSION 2
#define PEER_PROTOCOL_VERSION_PREVIEW 1 /* releases 0.1 to 0.4 */
#define PEER_FRAME_HEADER 4
#define PEER_RELEASE_SIZE 33
#define PEER_ENDPOINT_SIZE 272
#define PEER_REFUSAL_MAX LAPSE_ERROR_MESSAGE_SIZE
/* Room for a configuration in a Hello, besides all other fields. Enough for nine nodes with names of 70 bytes; a longer
 * configuration is not sent. */
#define PEER_MEMBERS_MAX 768u
/* The refusals that a node acts on: it was removed, or is too old for the cluster's feature level. */
#define PEER_REFUSAL_REMOVED "your node was removed from the cluster"
#define PEER_REFUSAL_TOO_OLD "your program doesn't know the cluster's feature level: upgrade your node"
/* Likewise, for a node whose data directory was rolled back (directory_ids.h). */
#define PEER_REFUSAL_PUT_BACK "your data directory was put back to an older state"

struct peer_hello {
    uint64_t version;
    struct slice cluster; /* empty: a newcomer */
    uint64_t node;
    uint64_t instance;
    struct slice refusal;         /* empty: accepted */
    uint64_t directory_id;        /* of the data directory; 0: not sent */
    struct log_position position; /* of the log in it */
    struct log_position found;    /* the same when the process began */
    uint64_t level;               /* the highest feature level that the node supports (proto/command/levels.h) */
    uint64_t login_port;          /* Field 16; 0: the node has none. */
    struct slice release;         /* for people */
    struct slice members;         /* what raft/consensus/members.h decodes; empty: not sent */
    uint64_t members_index;
    struct slice client_endpoint; /* "host:port"; empty: not sent */
};

/* Appends the message (without a frame header). Fails only at the buffer's bound. */
lapse_result peer_hello_encode(const struct peer_hello *hello, struct buf *out) LAPSE_MUST_USE;
/* Borrows from `bytes`. INVALID_ARGUMENT for anything but a well-formed Hello; of another version only `version` is
 * looked at and filled, since the rest may have changed. */
lapse_result peer_hello_decode(struct slice bytes, struct peer_hello *hello, struct lapse_error *error) LAPSE_MUST_USE;

void peer_frame_header(uint32_t len, uint8_t out[PEER_FRAME_HEADER]);

/* Cuts a stream of bytes into frames. A frame that lies whole in the fed bytes is not copied. */
struct peer_frame_reader {
    struct buf partial;
    uint32_t max; /* longest payload accepted; the callback may change it for the frames after its own */
};

void peer_frame_reader_init(struct peer_frame_reader *reader, uint32_t max);
void peer_frame_reader_free(struct peer_frame_reader *reader);
/* Calls `on_frame` for each complete frame until it returns false; the rest is then discarded. INVALID_ARGUMENT for an
 * empty or too long frame, found by its header, before any of it is kept. */
lapse_result peer_frame_reader_feed(struct peer_frame_reader *reader, struct slice bytes,
                                    bool (*on_frame)(void *arg, struct slice frame), void *arg,
                                    struct lapse_error *error) LAPSE_MUST_USE;

#endif
