/* A node's persistent state: its identity, its term and vote, the log's segments and the latest snapshot.
 *
 *   identity              cluster ID and node ID; written by log_format, and again for a new epoch
 *   vote-0, vote-1        term and vote, in two copies (log_duplicated_record.h)
 *   mark-0, mark-1        the last acknowledged index and any multi-step change in progress, in two copies
 *   mark                  a more recent, unsynced acknowledged index
 *   FIRST.segment         checksummed entries; FIRST is the index of the first one, in 20 digits
 *   INDEX-TERM.snapshot   metadata and the store's bytes in checksummed blocks; 20 digits each
 *   reserve.tmp           space that is set aside for a full disk (log_reserve.c)
 *   other *.tmp           unfinished work, removed at startup
 *
 * A torn tail, which is an incomplete last write that was never acknowledged, is truncated. Any other verification
 * failure is corruption. log_open then changes nothing and returns DATA_LOSS with the file, the offset and the
 * remedy. */
#ifndef LAPSE_RAFT_LOG_LOG_H
#define LAPSE_RAFT_LOG_LOG_H

#include "base/histogram.h"
#include "raft/log/disk.h"
#include "raft/log/storage.h"

/* Durations of the syncs that make entries durable, for all logs of the process. */
extern struct histogram log_sync_times;

/* Size of a cluster ID, which fits the cluster's name, a hyphen and a ULID. */
#define CLUSTER_ID_SIZE 92

/* Placeholder for the cluster ID while a new epoch is being created (raft/replica/new_epoch.h). A node with this ID
 * must not start. */
#define CLUSTER_ID_UNFINISHED "unfinished"

struct log_identity {
    char cluster[CLUSTER_ID_SIZE]; /* Empty until the node has joined a cluster. */
    uint64_t node_id;
};

/* Creates a log. With `n_first` bootstrap entries in `first`, it starts at term 1. Without entries, it is empty at term
 * 0. Returns FAILED_PRECONDITION, and changes nothing, if the directory already contains a log. */
lapse_result log_format(struct disk *disk, const struct log_identity *identity, const struct log_entry *first,
                        uint32_t n_first, struct lapse_error *error) LAPSE_MUST_USE;

/* Changes the cluster ID for a new epoch, after which nodes of the previous epoch reject this node. The function
 * blocks, and the node must be stopped. */
lapse_result log_rename_cluster(struct log *log, const char *cluster, struct lapse_error *error) LAPSE_MUST_USE;

struct log_state {
    struct log_identity identity;
    uint64_t term;
    uint64_t voted_for;
    bool has_snapshot;
    struct snapshot_meta snapshot; /* The caller owns one reference to its configuration. */
    struct store *store;           /* Restored from the snapshot, or NULL. The caller owns it. */
    uint64_t first_index;          /* Index of entries[0], or the next index if there are no entries. */
    struct log_entry *entries;     /* The caller owns the array and one blob reference per entry. */
    uint32_t n_entries;
    /* An incomplete last write was truncated. `note` then describes the truncation for the daemon's log. */
    bool torn_tail_truncated;
    char note[LAPSE_ERROR_MESSAGE_SIZE];
};

struct log_options {
    uint64_t segment_bytes;            /* 0 selects LIMIT_SEGMENT_BYTES. */
    const struct store_options *store; /* Options for the restored store, or NULL. */
    uint64_t reserve_bytes;            /* Space reserved for revocations and expiry, or 0. */
};

/* Opens and verifies the log. Returns FAILED_PRECONDITION if the directory has not been formatted. The caller keeps
 * ownership of `disk`, which must outlive the log. `options` may be NULL. */
lapse_result log_open(struct disk *disk, const struct log_options *options, struct log **log, struct log_state *state,
                      struct lapse_error *error) LAPSE_MUST_USE;
void log_state_free(struct log_state *state);
void log_close(struct log *log);

/* Returns the number of syncs of entries since log_open, and sets `*total_us` to their total duration. Any thread may
 * call this function. */
uint64_t log_get_sync_totals(const struct log *log, uint64_t *total_us);
/* Returns true while the free space is below `reserve_bytes`, or the log has started to use the reserved space. New
 * grants are then refused, but revocations and expiry continue. Any thread may call this function. */
bool log_is_low_on_space(const struct log *log);
/* Returns the free space at the last check, or 0 before the first check or without a reserve. Any thread may call this
 * function. */
uint64_t log_free_bytes(const struct log *log);
/* Checks the free space now, because other writers can change it while the log is idle. Any thread may call this
 * function. */
void log_check_free_space(struct log *log);

/* Checks that the log's files still exist, and refills the reserve if space is free. The function blocks. Call it
 * periodically, between the jobs of the LOG queue and on their thread. */
void log_check_files(struct log *log);
/* Returns true if the last check found that a file was deleted, or that an open file was replaced, so that the next
 * log_open may fail. Any thread may call this function. */
bool log_has_missing_files(const struct log *log);

/* Returns FAILED_PRECONDITION if the directory has an older format version. Reads only the identity, and
 * leaves all other faults to log_open. Call it before any other file of the directory is read or written. */
lapse_result log_check_version(struct disk *disk, struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the cluster ID and the node ID, without opening the log. Returns DATA_LOSS if the identity file is damaged,
 * FAILED_PRECONDITION as log_check_version does, or an error of the disk. Leaves `identity` unchanged on failure. */
lapse_result log_read_identity(struct disk *disk, struct log_identity *identity,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Verifies the directory like log_open, but repairs nothing, and reports the first fault. `lapsed verify` uses it
 * offline. */
lapse_result log_verify(struct disk *disk, struct lapse_error *error) LAPSE_MUST_USE;

#endif
