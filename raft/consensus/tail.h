/* The in-memory log: the entries since the last snapshot, plus some earlier ones that are kept for slow followers.
 *
 *        first                       last
 *   [ 101 | 102 | ...        | 198 | 199 ]       the snapshot covers index first - 1 or a later one
 *
 * libraft's core tracks only terms and indexes. The entries themselves are stored here, to be sent, applied and
 * compared with completed disk writes. A running sum of their sizes gives the number of bytes between two indexes in
 * constant time.
 *
 * The log grows to a quarter of the store's size, but only a follower that is far behind needs the older entries. Their
 * payloads are therefore *unloaded*: an entry's term, size and disk offset are kept, and its `data` is NULL until it is
 * read from the disk again. */
#ifndef LAPSE_RAFT_CONSENSUS_TAIL_H
#define LAPSE_RAFT_CONSENSUS_TAIL_H

#include "raft/log/storage.h"

struct consensus_tail {
    uint64_t first; /* Index of the first entry, or of the next one if the tail is empty. */
    uint64_t snapshot_index, snapshot_term;
    struct tail_slot *slots; /* slots[head] holds the entry `first`. */
    size_t head, n, capacity;
    uint64_t start_bytes;            /* Running sum of the payload sizes of the entries before `first`. */
    uint64_t unloaded;               /* tail_unload has processed all entries up to this index. */
    uint64_t reloaded, reloaded_end; /* Half-open range of the entries whose payloads were read from the disk again. */
};

struct tail_slot {
    struct log_entry entry;
    uint64_t end_bytes; /* Running sum of the payload sizes up to and including this entry. */
};

/* Initializes an empty tail whose next index is `first` (>= 1). */
void tail_init(struct consensus_tail *tail, uint64_t first);
void tail_free(struct consensus_tail *tail);

/* Returns the last index. If there are no entries, returns the snapshot's index, or 0 without a snapshot. */
uint64_t tail_last(const struct consensus_tail *tail);
/* Returns the entry at `index`, or NULL. The pointer is valid until the tail is modified. */
const struct log_entry *tail_at(const struct consensus_tail *tail, uint64_t index);
/* Returns the term of the entry or snapshot at `index`, or 0 if it is unknown. */
uint64_t tail_term(const struct consensus_tail *tail, uint64_t index);
/* Returns the payload size of the entries `from` to `to`, inclusive. Entries that are not held count as 0. */
uint64_t tail_bytes(const struct consensus_tail *tail, uint64_t from, uint64_t to);

/* Appends an entry at tail_last() + 1, or at `first` if the tail is empty. It takes over the reference of
 * `entry.data`. */
void tail_append(struct consensus_tail *tail, struct log_entry entry);
/* Drops the entries from `index` on. */
void tail_truncate(struct consensus_tail *tail, uint64_t index);
/* Records a snapshot at `index`, and drops the entries before `keep_from`, which is at most index + 1. */
void tail_snapshot(struct consensus_tail *tail, uint64_t index, uint64_t term, uint64_t keep_from);
/* Drops all entries and restarts the log after a snapshot at `index`. */
void tail_reset(struct consensus_tail *tail, uint64_t index, uint64_t term);

/* Records the disk offset of `written` at `index`. The call is ignored unless the tail still holds the same payload
 * blob, because an entry that has replaced `written` has a different offset. */
void tail_record_offset(struct consensus_tail *tail, uint64_t index, const struct log_entry *written);
/* Frees the payloads of durable commands up to `upto`, except for the last `keep_bytes`, and of all reloaded entries.
 * The entries up to `upto` must be committed. */
void tail_unload(struct consensus_tail *tail, uint64_t up_to, uint64_t keep_bytes);
bool tail_is_unloaded(const struct consensus_tail *tail, uint64_t index);
/* Restores the payloads of unloaded entries, with new references, until the next tail_unload. Do not call this function
 * again before that tail_unload. */
void tail_reload(struct consensus_tail *tail, uint64_t index, const struct log_entry *entries, uint32_t n);

/* Returns a copy of `n` entries from `index` on, each with a new reference. The caller releases the references and
 * frees the array. */
struct log_entry *tail_copy(const struct consensus_tail *tail, uint64_t index, uint32_t n);

#endif
