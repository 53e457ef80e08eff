/* Flow control between libraft and the links. It selects the entries for the next frame to each follower.
 *
 * libraft requests entries for a follower with a *hint*. libraft counts entries instead of bytes, and while it searches
 * for a follower's matching index, every hint restarts after the last acknowledged entry. Sending each hint as is would
 * repeatedly put hundreds of megabytes on a link. A hint therefore only moves the goal (`want`):
 *
 *     match            next                want
 *   ----|===============|-------------------|-->     ===  not acknowledged, at most UNSYNCED_BYTES_MAX
 *
 * The sender follows these rules:
 * - Entries are sent in pieces whose size the caller sets (link_window.h). Each piece is a valid AppendEntries.
 * - Entries are resent only after the follower has rejected a frame, never after a timeout. A heartbeat refers to the
 *   last entry that was sent, so the follower rejects it if anything was lost, but not if its link or disk is slow.
 * - Entries whose payloads are no longer in memory (raft/consensus/tail.h) are not sent until the caller has read them
 *   from the disk.
 * - A new commit index is sent immediately in an empty AppendEntries, instead of with the next heartbeat. It does
 *   not wait for the follower's own sync, unless the follower is catching up.
 *
 * The functions are pure and receive timestamps and the acknowledged index as arguments. Only a leader uses them, for
 * one term at a time. */
#ifndef LAPSE_RAFT_REPLICA_SENDER_H
#define LAPSE_RAFT_REPLICA_SENDER_H

#include "raft/consensus/tail.h"

#include "base/limits.h"

struct sender_peer {
    uint64_t id;
    uint64_t next; /* First entry that has not been sent, or 0 until libraft next requests entries for this follower. */
    uint64_t want; /* Last entry to send. */
    /* If not 0, the next AppendEntries ends at this index, and its entries must first be read from the disk. */
    uint64_t load;
    uint64_t sent_commit; /* The highest commit index that was sent to the follower. */
    uint64_t match;       /* The highest index that the follower has acknowledged. */
    /* Timestamp of the last frame before `next` was last reset. Responses to earlier frames are obsolete. */
    uint64_t reset_stamp;
    uint32_t rejections; /* Number of consecutive resets of `next` after which the follower has accepted nothing. */
    uint64_t first;      /* The value to which `next` was last reset. */
    bool is_catching_up; /* The follower has rejected a frame, and has not reached the commit index since. */
    bool heartbeat;      /* A heartbeat after the entry `anchor` is due. */
    uint64_t anchor, anchor_term;
};

struct sender {
    uint64_t term;
    struct sender_peer peers[LIMIT_PEERS];
    uint32_t n;
};

/* One AppendEntries with the entries index + 1 to index + n. */
struct sender_piece {
    uint64_t index, index_term;
    uint32_t n;
};

/* Clears all state after a change of term or members. Only the entries that libraft requests afterwards are sent. */
void sender_reset(struct sender *sender, uint64_t term);
/* Records that libraft wants node `to` to have the entries after `index`, up to `up_to`. `stamp` is the timestamp of
 * the latest frame that this node has sent. */
void sender_hint(struct sender *sender, uint64_t to, uint64_t index, uint64_t index_term, uint64_t up_to,
                 uint64_t stamp);
/* Records an AppendEntries result from node `from` that echoes the timestamp `echo`. `rejected` is the index that the
 * follower lacks, or 0 for a success. Call it before passing the result to libraft. */
void sender_result(struct sender *sender, uint64_t from, uint64_t rejected, uint64_t echo);
/* Gets the next AppendEntries for node `to`, which has acknowledged the index `match`. It has at most `bytes_max` bytes
 * of entries, or a single larger entry. With 0, it is a heartbeat. Call it until it returns false. */
bool sender_next(struct sender *sender, const struct consensus_tail *tail, uint64_t to, uint64_t match, uint64_t commit,
                 uint32_t bytes_max, struct sender_piece *piece);
/* Returns true if node `id` has been found to lack entries, and has not reached the commit index since. */
bool sender_is_catching_up(const struct sender *sender, uint64_t id);
/* Returns true if the next entry for any follower is in the range from `first` to before `end`. */
bool sender_needs_any(const struct sender *sender, uint64_t first, uint64_t end);
/* Returns true if node `to` waits for the entries `*index` to `*upto`, which must be read from the disk. Call it after
 * sender_next has returned false. */
bool sender_waits_for(struct sender *sender, uint64_t to, uint64_t *index, uint64_t *up_to);
/* Gets an empty AppendEntries that carries the commit index. Returns false unless it would advance the commit index of
 * node `to`. */
bool sender_announce(struct sender *sender, const struct consensus_tail *tail, uint64_t to, uint64_t match,
                     uint64_t commit, struct sender_piece *piece);

#endif
