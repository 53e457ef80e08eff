/* The frames that nodes send each other. Schema: proto/lapse/peer/v1/peer.proto.
 *
 * Every frame has the same envelope, whatever it is about: the sender's term, its clocks, its stamp, and an echo of the
 * addressee's newest stamp. So any frame serves as evidence (raft/time/evidence.h) and as a sample of cluster time
 * (raft/time/cluster_clock.h).
 *
 *   VOTE_REQUEST, VOTE                   elections                       candidate <-> voters
 *   APPEND, APPEND_RESULT                replication and heartbeats      leader <-> followers
 *   TIMEOUT_NOW                          hand over leadership            leader --> follower
 *   CHUNK, CHUNK_ACK                     a snapshot, piece by piece      leader <-> follower
 *   FORWARD, REFUSED                     commands for the leader         follower <-> leader
 *   READ, READ_INDEX                     where is the log's end?         follower <-> leader
 *   PROBE, PROBE_ACK                     are you still in my term?       leader <-> voters
 *   LEASE                                enforcement leases              follower <-> leader (node/leases)
 *   AUDIT                                records and heads of the audit  any <-> any (node/audit)
 *   SHORTAGE                             my memory runs short            follower --> leader
 *                                        my disk is full                 any --> any
 *   SNAPSHOT_TURN                        I wait to write one, or write   any --> any
 *
 * Frames come from authenticated nodes but are untrusted in form: frame_decode accepts what frame_encode produces
 * and nothing else, and the iterators over what it accepted can't fail. */
#ifndef LAPSE_RAFT_PEERS_MESSAGE_H
#define LAPSE_RAFT_PEERS_MESSAGE_H

#include "base/bytes.h"
#include "raft/peer_codecs.h"
#include "raft/log/storage.h"

/* Far beyond any date, and small enough that sums and products by 1000 can't overflow. */
#define MESSAGE_TIME_MAX (1ull << 52)
#define MESSAGE_CONFIGURATION_MAX 4096u
/* What a node is short of: memory (values up to REPLICA_MEMORY_SHORT of raft/replica/replica.h), or disk space. */
#define MESSAGE_SHORTAGE_MEMORY 2u
#define MESSAGE_SHORTAGE_DISK 3u
#define MESSAGE_SHORTAGE_MAX MESSAGE_SHORTAGE_DISK

/* Where a node is with a snapshot of its own (raft/replica/replica_snapshot.c). */
enum message_turn { MESSAGE_TURN_NONE, MESSAGE_TURN_WAITS, MESSAGE_TURN_WRITES };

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
    MESSAGE_SNAPSHOT_TURN = 17
};
#define MESSAGE_TYPES 18u

/* `leading`: the sender leads `term`. Stamps count within one life of a process; `life` is random and not 0. */
struct message_envelope {
    uint64_t term;
    bool leading;
    uint64_t life, stamp;
    uint64_t echo_life, echo_stamp; /* the addressee's own, as last received; 0: none yet */
    int64_t time_us;                /* cluster time as the sender knows it; 0: it does not */
    uint64_t time_era;              /* the era of that time (raft/time/cluster_clock.h) */
    int64_t wall_ms;                /* the sender's wall clock */
    int64_t upper_us;               /* cluster time has not passed this, as far as the sender knows; 0: it does not */
    uint32_t silent_members;        /* From a leader: see replica_silence.c. */
};

/* Each type's fields beyond the envelope are in a member of their own, and peer.proto explains them;
 * raft/peers/codecs.ini says which type has which. PROBE and PROBE_ACK have none. Slices borrow from the frame. */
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
        struct message_lease lease;
        struct message_audit audit;
        struct message_shortage shortage;
        struct message_snapshot_turn snapshot_turn;
    };
};

/* Appends the frame to `out`. RESOURCE_EXHAUSTED past the buffer's bound. */
lapse_result frame_encode(const struct message *message, struct buf *out) LAPSE_MUST_USE;
/* INVALID_ARGUMENT, saying what is wrong, unless `frame` is well-formed. */
lapse_result frame_decode(struct slice frame, struct message *message, struct lapse_error *error) LAPSE_MUST_USE;

/* Lists inside a frame: append to a buffer that becomes the slice of the message; message_entry_next, _command_next and
 * _refusal_next read them one by one. */
lapse_result message_append_add(struct buf *entries, const struct log_entry *entry) LAPSE_MUST_USE;
lapse_result message_forward_add(struct buf *commands, struct message_command command) LAPSE_MUST_USE;
lapse_result message_refused_add(struct buf *refusals, struct message_refusal refusal) LAPSE_MUST_USE;

#endif
