/* The frames that nodes exchange. Their schema is proto/lapse/peer/v1/peer.proto.
 *
 * Every frame has the same header, called the envelope. It holds the sender's term, its clocks, its stamp (a strictly
 * increasing timestamp), and an echo of the latest stamp that the sender has received from the recipient. Any frame
 * therefore serves as evidence of leadership (raft/time/quorum_evidence.h) and as a sample of cluster time
 * (raft/time/cluster_clock.h).
 *
 *   VOTE_REQUEST, VOTE       elections                            candidate <-> voters
 *   APPEND, APPEND_RESULT    replication and heartbeats           leader <-> followers
 *   TIMEOUT_NOW              leadership transfer                  leader --> follower
 *   CHUNK, CHUNK_ACK         snapshot transfer                    leader <-> follower
 *   FORWARD, REFUSED         commands for the leader              follower <-> leader
 *   READ, READ_INDEX         index for a linearizable read        follower <-> leader
 *   PROBE, PROBE_ACK         confirmation of leadership or disks  leader <-> voters
 *   LEASE                    enforcement leases (node/leases)     follower <-> leader
 *   AUDIT                    audit records, heads (node/audit)    any <-> any
 *   SHORTAGE                 the sender is low on memory          follower --> leader
 *                            the sender's disk is full            any --> any
 *   SNAPSHOT_TURN            coordination of local snapshots      any --> any
 *
 * Frames come from authenticated nodes, but their format is not trusted. frame_decode accepts only what frame_encode
 * produces, so iterating over the lists of an accepted frame cannot fail. */
#ifndef LAPSE_RAFT_PEERS_MESSAGE_H
#define LAPSE_RAFT_PEERS_MESSAGE_H

#include "base/bytes.h"
#include "raft/peer_codecs.h"
#include "raft/log/storage.h"

/* Maximum valid time in a frame. It is far beyond any real date, and small enough that sums and multiplication by 1000
 * cannot overflow. */
#define MESSAGE_TIME_MAX (1ull << 52)
#define MESSAGE_CONFIGURATION_MAX 4096u
/* The resource that a node lacks: memory (values up to REPLICA_MEMORY_SHORT in raft/replica/replica.h) or disk
 * space. */
#define MESSAGE_SHORTAGE_MEMORY 2u
#define MESSAGE_SHORTAGE_DISK 3u
#define MESSAGE_SHORTAGE_MAX MESSAGE_SHORTAGE_DISK

/* Whether a node is waiting to write a local snapshot or is writing one. Nodes take turns
 * (raft/replica/replica_snapshot.c). */
enum snapshot_status { SNAPSHOT_STATUS_NONE, SNAPSHOT_STATUS_WAITS, SNAPSHOT_STATUS_WRITES };

enum message_type {
    MESSAGE_VOTE_REQUEST = 1,
    MESSAGE_VOTE = 2,
    MESSAGE_APPEND = 3,
    MESSAGE_APPEND_RESULT = 4,
    MESSAGE_TIMEOUT_NOW = 5,
    MESSAGE_CHUNK = 6,
    MESSAGE_CHUNK_ACK = 7,
    MESSAGE_FORWARD = 8,
    MESSAGE_REFUSED = 9,
    MESSAGE_READ = 10,
    MESSAGE_READ_INDEX = 11,
    MESSAGE_PROBE = 12,
    MESSAGE_PROBE_ACK = 13,
    MESSAGE_LEASE = 14,
    MESSAGE_AUDIT = 15,
    MESSAGE_SHORTAGE = 16,
    MESSAGE_SNAPSHOT_STATUS = 17
};
#define MESSAGE_TYPES 18u

/* The header of every frame. `leading` means that the sender is the leader of `term`. `incarnation` is a random,
 * nonzero ID of the sender's process. `stamp` is a strictly increasing timestamp, which is comparable only with other
 * stamps of the same process. */
struct message_envelope {
    uint64_t term;
    bool leading;
    uint64_t incarnation, stamp;
    /* The `incarnation` and `stamp` of the latest frame that the sender has received from the recipient, or 0. */
    uint64_t echo_incarnation, echo_stamp;
    int64_t time_us; /* The sender's cluster time, or 0 if it is unknown. */
    /* The era of `time_us`: the term of the leader that last set cluster time from the wall clocks
     * (cluster_clock.h). */
    uint64_t time_era;
    int64_t wall_ms;  /* The sender's wall clock. */
    int64_t upper_us; /* The sender's upper bound of cluster time, or 0 if it is unknown. */
    /* Set by a leader: a bit mask of the members that do not respond to it (replica_silence.c). */
    uint32_t silent_members;
};

/* A decoded frame, whose slices are borrowed from the encoded one. Each type's own fields are in a member of the union.
 * peer.proto documents them, and raft/peers/codecs.ini assigns them to types. */
struct message {
    enum message_type type;
    struct message_envelope envelope;
    union {
        struct message_vote_request vote_request;
        struct message_vote vote;
        struct message_append append;
        struct message_append_result append_result;
        struct message_timeout_now timeout_now;
        struct message_chunk chunk;
        struct message_chunk_ack chunk_ack;
        struct message_forward forward;
        struct message_refused refused;
        struct message_read read;
        struct message_read_index read_index;
        struct message_probe probe;
        struct message_probe_ack probe_ack;
        struct message_lease lease;
        struct message_audit audit;
        struct message_shortage shortage;
        struct message_snapshot_status snapshot_status;
    };
};

/* Appends the encoded frame to `out`. Returns RESOURCE_EXHAUSTED if the buffer reaches its limit. */
lapse_result frame_encode(const struct message *message, struct buf *out) LAPSE_MUST_USE;
/* Decodes a frame. Returns INVALID_ARGUMENT if it is malformed or too large. */
lapse_result frame_decode(struct slice frame, struct message *message, struct lapse_error *error) LAPSE_MUST_USE;

/* These functions build the lists within a frame. Each appends one item to a buffer that later becomes a slice of the
 * message. message_entry_next, message_command_next and message_refusal_next read the items. */
lapse_result message_append_add(struct buf *entries, const struct log_entry *entry) LAPSE_MUST_USE;
lapse_result message_forward_add(struct buf *commands, struct message_command command) LAPSE_MUST_USE;
lapse_result message_refused_add(struct buf *refusals, struct message_refusal refusal) LAPSE_MUST_USE;

#endif
