/* The entries of the log, from the last snapshot (minus what is kept for slow followers) to the end.
 *
 *        first                       last
 *   [ 101 | 102 | ...        | 198 | 199 ]       base: what a snapshot says of index first - 1 or later
 *
 * libraft's core tracks only terms and indexes; this is where the entries themselves live, to be sent, applied and
 * compared with what the disk reports. Also keeps a running sum of sizes, so that the number of bytes between two
 * indexes is cheap to compute.
 *
 * The log grows to a quarter of the state's size, and only a follower that is far behind needs its older commands. So
 * these are *unloaded*: their term, size and place on disk stay, and `data` is NULL until they are read again. */
#ifndef LAPSE_RAFT_CONSENSUS_TAIL_H
#define LAPSE_RAFT_CONSENSUS_TAIL_H

#include "raft/log/storage.h"

struct tail {
    uint64_t first; /* index of the first entry held, or of the next one when there is none */
    uint64_t snapshot_index, snapshot_term;
    struct tail_slot *slots; /* slots[head] is `first` */
    size_t head, n, capacity;
    uint64_t start_bytes;            /* running sum right before `first` */
    uint64_t unloaded;               /* tail_unload has looked at all up to this index */
    uint64_t reloaded, reloaded_end; /* these have their data again; the end is not among them */
};

struct tail_slot {
    struct log_entry entry;
    uint64_t end_bytes; /* running sum including this entry */
};

/* Initializes an empty tail whose next index is `first` (>= 1). */
void tail_init(struct tail *tail, uint64_t first);
void tail_free(struct tail *tail);

/* The last index held, or the snapshot's (or 0) when there are no entries. */
uint64_t tail_last(const struct tail *tail);
/* The entry at `index`, or NULL. Valid until the next change. */
const struct log_entry *tail_at(const struct tail *tail, uint64_t index);
/* Term at `index`: of an entry held, or of the snapshot's last; 0 when not known. */
uint64_t tail_term(const struct tail *tail, uint64_t index);
/* Bytes of the payloads of entries `from` to `to`, both included; clipped to what is held. */
uint64_t tail_bytes(const struct tail *tail, uint64_t from, uint64_t to);

/* Takes over the reference of `entry.data`. Its index is tail_last() + 1, or `first` when empty. */
void tail_append(struct tail *tail, struct log_entry entry);
/* Drops the entries from `index` on. */
void tail_truncate(struct tail *tail, uint64_t index);
/* A snapshot now covers everything up to `index`; drops the entries before `keep_from` (<= index + 1). */
void tail_snapshot(struct tail *tail, uint64_t index, uint64_t term, uint64_t keep_from);
/* Drops all entries; the log starts again after a snapshot. */
void tail_reset(struct tail *tail, uint64_t index, uint64_t term);

/* The disk has `written` at `index`. Ignored unless that is the very entry held, not one that was replaced by its like. */
void tail_place(struct tail *tail, uint64_t index, const struct log_entry *written);
/* Frees the data of commands up to `upto` that are on disk, except for the last `keep_bytes` of them, and of all that
 * were reloaded. The entries up to `upto` must be committed. */
void tail_unload(struct tail *tail, uint64_t upto, uint64_t keep_bytes);
bool tail_is_unloaded(const struct tail *tail, uint64_t index);
/* Gives unloaded entries their data back, with references of its own, until the next tail_unload. That call must come
 * before the next tail_reload. */
void tail_reload(struct tail *tail, uint64_t index, const struct log_entry *entries, uint32_t n);

/* A copy of `n` entries from `index` on, each with a reference of its own; the caller frees array and references. */
struct log_entry *tail_copy(const struct tail *tail, uint64_t index, uint32_t n);

#endif
