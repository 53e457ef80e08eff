/* A Raft log on a virtual disk, shared by the log tests. Each storage job of a replica is wrapped in a single call. */
#ifndef LAPSE_TESTS_UNIT_RAFT_LOG_LOG_FIXTURE_H
#define LAPSE_TESTS_UNIT_RAFT_LOG_LOG_FIXTURE_H

#include "raft/log/log_internal.h"
#include "tests/sim/virtual_disk.h"

#define FIXTURE_CLUSTER "test-01ARZ3NDEKTSV4RRFFQ69G5FAV"

struct node {
    struct disk *disk;
    struct log *log;        /* NULL while closed */
    struct log_state state; /* The log's state when it was last opened. */
    uint64_t segment_bytes;
    uint64_t reserve_bytes;
    struct lapse_error error; /* Error of the last call that failed. */
};

/* Returns a payload that depends only on `nonce`, so that a test can identify the entry that it read. */
struct blob *payload_of(uint64_t nonce);
struct log_entry entry_of(uint64_t term, uint64_t nonce);
bool entry_is(const struct log_entry *entry, uint64_t term, uint64_t nonce);

lapse_result node_format(struct node *node, const uint64_t *nonces, uint32_t n);
lapse_result node_open(struct node *node);
/* Closes the log and discards the state, but keeps the disk. */
void node_close(struct node *node);
/* Closes the log and frees the disk. */
void node_free(struct node *node);

struct storage_job *job_append(uint64_t index, uint64_t term, const uint64_t *nonces, uint32_t n);
struct storage_job *job_vote(uint64_t term, uint64_t voted_for);
/* Runs one job, frees it and returns its result. The error is stored in node->error. */
lapse_result node_do(struct node *node, struct storage_job *job);
lapse_result node_append(struct node *node, uint64_t index, uint64_t term, const uint64_t *nonces, uint32_t n);
lapse_result node_vote(struct node *node, uint64_t term, uint64_t voted_for);
/* Run the SAVE and COMMIT jobs for a store whose time is `index`. */
lapse_result node_save(struct node *node, uint64_t index, uint64_t term);
lapse_result node_commit(struct node *node, uint64_t index, uint64_t term, uint64_t keep_from);
lapse_result node_snapshot(struct node *node, uint64_t index, uint64_t term, uint64_t keep_from);
/* Run the RECEIVE (in chunks of `piece` bytes), RESTORE and INSTALL jobs for a snapshot from another node. */
lapse_result node_receive(struct node *node, struct slice bytes, size_t piece, uint64_t index, uint64_t term);
lapse_result node_install(struct node *node, uint64_t index, uint64_t term);
/* Returns the contents of a snapshot file. The caller owns one reference. */
struct blob *snapshot_bytes(uint64_t index, uint64_t term);
/* Returns an almost empty store whose time is `time_ms`. */
struct store *store_at(int64_t time_ms);

#endif
