/* Tracks which data directory each node has, and how far its log reached.
 *
 * A voter whose directory was lost and recreated has forgotten votes and acknowledged entries. Together with one
 * lagging node it could elect a leader that lacks them. The same holds for a voter whose directory is an old copy. Two
 * things reveal this:
 *
 *   - every data directory has a random id. If a node shows a different id than before, its directory was recreated;
 *   - every node says how far its log reaches on its disk, when a link begins and about once a second. That position
 *     never decreases by itself. So if a process found less than an earlier one had reported, its directory was rolled
 *     back (a backup, a snapshot of the machine), or its disk has lost writes.
 *
 * Each Hello carries both. The other nodes record them and reject such a node: it has to be removed, and a new one
 * joins under a new id. Trust on first use: a node that has never been linked with it can't know.
 *
 * All this is stored in two copies of the file `homes`, each of which shows whether it was copied
 * (raft/log/small_file.h). They are rewritten at each start and stop, so that restored old versions are detected, too.
 * One thread. */
#ifndef LAPSE_RAFT_PEERS_DIRECTORY_IDS_H
#define LAPSE_RAFT_PEERS_DIRECTORY_IDS_H

#include "base/limits.h"
#include "raft/log/log_position.h"

/* What a node reports about its data directory. */
struct directory_claim {
    uint64_t id;
    uint64_t instance; /* its process */
    struct log_position position;
    struct log_position found; /* the position when that process started */
};

struct directory_id {
    uint64_t node, id;
    struct log_position position;
    uint64_t instance; /* the process that reported it */
    int64_t said_ms;   /* when, by our boot clock; 0: reported to an earlier process of ours */
};

struct directory_ids {
    struct disk *disk;
    uint64_t own; /* 0: there is no file yet */
    bool was_copied;
    bool was_damaged; /* one of the two files was; the other one was read */
    struct directory_id known[LIMIT_PEERS];
    uint32_t n;
};

/* Reads the file; changes nothing. DATA_LOSS when both are damaged. `disk` must outlive `directory_ids`. */
lapse_result directory_ids_open(struct directory_ids *directory_ids, struct disk *disk,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Rewrites both files, with a new id if there was none. From then on they count as originals, not copies. Blocking. */
lapse_result directory_ids_save(struct directory_ids *directory_ids, struct lapse_error *error) LAPSE_MUST_USE;
/* directory_ids_print() writes the text that directory_ids_save() would, into an empty buffer of at least
 * DIRECTORY_IDS_BYTES_MAX. With it a caller can keep positions between two saves, so that they survive a crash of this
 * process. */
#define DIRECTORY_IDS_BYTES_MAX (112u * (LIMIT_PEERS + 2))
void directory_ids_print(const struct directory_ids *directory_ids, struct buf *text);
/* Takes over those positions from the printed text that are greater than ours. Ignores everything else. */
void directory_ids_take_positions(struct directory_ids *directory_ids, struct slice text);
/* Checks `node` when a link with it begins. FAILED_PRECONDITION when it was seen with another directory id, DATA_LOSS
 * when its directory was rolled back. A member seen for the first time is recorded: the call then blocks until the
 * small files are durable, and fails if they can't be written. */
lapse_result directory_ids_check(struct directory_ids *directory_ids, uint64_t node,
                                 const struct directory_claim *claim, int64_t now_ms,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Records the position that `node` reports on a link that is up. Durable with the next save. */
void directory_ids_follow(struct directory_ids *directory_ids, uint64_t node, const struct directory_claim *claim,
                          int64_t now_ms);
/* Records that the most recently heard process of `node` is known to have reached `position`. */
void directory_ids_raise(struct directory_ids *directory_ids, uint64_t node, struct log_position position,
                         int64_t now_ms);
/* Forgets a node that was removed from the cluster. Durable with the next save; until then the files keep a useless
 * entry. */
void directory_ids_forget(struct directory_ids *directory_ids, uint64_t node);

#endif
