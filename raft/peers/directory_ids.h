/* Tracks each node's data directory and the position that its log has reached.
 *
 * A voter whose directory was recreated, or restored from an old copy, has lost votes and acknowledged entries.
 * Together with one lagging node, it could elect a leader that lacks committed entries. Two checks detect this:
 * - Every data directory has a random ID. If a node presents a different ID than before, its directory was recreated.
 * - Every node reports its durable log position when a link is established and about once per second. That position
 *   never decreases. If a process starts with a lower position than an earlier process reported, its directory was
 *   rolled back (from a backup or a machine snapshot) or its disk has lost writes.
 *
 * Each Hello (the first frame on a link) carries the directory ID and the position. The other nodes record them and
 * reject a node that fails either check. That node then exits, and must be replaced by a node with a new ID. This is
 * trust on first use, so only nodes that were connected to it before can detect the change.
 *
 * The records are stored in two copies of the file `homes`, each of which reveals whether it was copied
 * (raft/log/small_file.h). Both are rewritten at each start and stop, so that restored old versions are also detected.
 * The functions are not thread-safe. */
#ifndef LAPSE_RAFT_PEERS_DIRECTORY_IDS_H
#define LAPSE_RAFT_PEERS_DIRECTORY_IDS_H

#include "base/limits.h"
#include "raft/log/log_position.h"

/* What a node reports about its data directory. */
struct directory_claim {
    uint64_t id;
    uint64_t instance; /* Identifies the node's process. */
    struct log_position position;
    struct log_position found; /* The log's position when the node's process started. */
    bool is_provisional;       /* Set by the receiver if the node's addition to the cluster may still be lost. */
};

struct directory_id {
    uint64_t node, id;
    struct log_position position;
    uint64_t instance; /* The process that reported the position. */
    /* Local boot time at which the position was reported, or 0 if an earlier process of this node received the
     * report. */
    int64_t reported_ms;
    bool is_provisional; /* The record is not saved, and is no evidence that the node was ever a member. */
};

struct directory_ids {
    struct disk *disk;
    uint64_t own; /* This directory's ID, or 0 if there is no file yet. */
    bool was_copied;
    bool was_damaged; /* One of the two files was damaged, and the other one was used. */
    struct directory_id known[LIMIT_PEERS];
    uint32_t n;
};

/* Reads the files without modifying them. Returns DATA_LOSS if neither is intact, unless both are missing. `disk` must
 * outlive `directory_ids`. */
lapse_result directory_ids_open(struct directory_ids *directory_ids, struct disk *disk,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Rewrites both files, and generates a directory ID if there is none. The rewritten files no longer count as copies.
 * The function blocks. */
lapse_result directory_ids_save(struct directory_ids *directory_ids, struct lapse_error *error) LAPSE_MUST_USE;
/* directory_ids_print writes the content that directory_ids_save would write, to an empty buffer of at least this size.
 * A caller can store that content elsewhere, so that the positions reported since the last save survive a crash of this
 * process. */
#define DIRECTORY_IDS_BYTES_MAX (112u * (LIMIT_PEERS + 2))
void directory_ids_print(const struct directory_ids *directory_ids, struct buf *text);
/* Adopts the positions in the output of directory_ids_print that are higher than the known ones. Everything else is
 * ignored. */
void directory_ids_take_positions(struct directory_ids *directory_ids, struct slice text);
/* Returns true if the directory ID `id` is invalid, or differs from the one that is recorded for `node`. */
bool directory_ids_has_changed(struct directory_ids *directory_ids, uint64_t node, uint64_t id);
/* Checks `node` when a link with it is established. Returns FAILED_PRECONDITION if its directory ID has changed, and
 * DATA_LOSS if its directory was rolled back. A member that is seen for the first time is recorded. Unless the claim is
 * provisional, the call then blocks until the files are durable, and fails if they cannot be written. */
lapse_result directory_ids_check(struct directory_ids *directory_ids, uint64_t node,
                                 const struct directory_claim *claim, int64_t now_ms,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Records the position that `node` reports on an established link. It becomes durable with the next save. */
void directory_ids_follow(struct directory_ids *directory_ids, uint64_t node, const struct directory_claim *claim,
                          int64_t now_ms);
/* Records that the latest known process of `node` has reached `position`. */
void directory_ids_raise(struct directory_ids *directory_ids, uint64_t node, struct log_position position,
                         int64_t now_ms);
/* Deletes the record of a node that was removed from the cluster. The files keep it until the next save, which is
 * harmless. */
void directory_ids_forget(struct directory_ids *directory_ids, uint64_t node);

#endif
