/* The identities of this node's data directory and of the other nodes' directories, with the positions of their logs.
 * They reveal a directory that was copied, rolled back or recreated, and a node that was removed.
 * raft/peers/directory_ids.h has the rules, and docs/design/replication.md#lost-and-copied-data-directories has the
 * reasons. All functions run on the core loop. */
#ifndef LAPSE_NODE_MEMBERSHIP_DIRECTORY_H
#define LAPSE_NODE_MEMBERSHIP_DIRECTORY_H

#include "node/context/context.h"
#include "raft/peers/directory_ids.h"

struct directory;

struct directory *directory_new(const struct core_context *context);
/* Returns FAILED_PRECONDITION if the data directory is a copy. Call it before changing the directory. */
lapse_result directory_open(struct directory *directory, struct lapse_error *error) LAPSE_MUST_USE;
/* Records in the data directory that it belongs to this node. `state` is the log as it was found at startup. */
lapse_result directory_begin(struct directory *directory, const struct log_state *state,
                             struct lapse_error *error) LAPSE_MUST_USE;
void directory_housekeep(struct directory *directory);
/* Saves the state. Call it after the last write, while the disk is still open. */
void directory_close(struct directory *directory);
void directory_free(struct directory *directory);

/* Returns the id and the log position that this node presents to the others. */
struct directory_claim directory_own_claim(const struct directory *directory);
/* Returns the index of the last entry of this node's log at startup. */
uint64_t directory_found_last_index(const struct directory *directory);
/* Advances this node's log position after a disk job. */
void directory_on_storage_done(struct directory *directory, const struct storage_job *job);

/* Validates the id and the log position that node `id` presents when it connects (directory_ids_check). */
lapse_result directory_check_peer(struct directory *directory, uint64_t id, const struct directory_claim *claim,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Records the log position that node `id` has reported. */
void directory_follow_peer(struct directory *directory, uint64_t id, const struct directory_claim *claim);
bool directory_has_peer_changed(struct directory *directory, uint64_t id, uint64_t directory_id);
void directory_forget_peer(struct directory *directory, uint64_t id);
/* Handles a change to `n` effective members. Blocks if it has to save the id of a new member. */
void directory_on_members(struct directory *directory, uint32_t n);
/* Returns whether node `id` is a former member that used the data directory `directory_id`. A `directory_id` of 0
 * matches any directory. */
bool directory_was_removed(const struct directory *directory, uint64_t id, uint64_t directory_id);

#endif
