/* What a node keeps on disk: its identity, its term and vote, the log's segments, and the latest snapshot.
 *
 *   identity            cluster id, node id: written by log_format; a new epoch changes the former
 *   vote-0, vote-1      term and vote, written and synced twice (log_duplicated_record.h says why)
 *   mark-0, mark-1      how far the log was acknowledged, and any multi-step change under way; also written twice
 *   mark                the same, newer and unsynced
 *   FIRST.segment       entries, a checksum on every record; FIRST = index of its first entry, 20 digits
 *   INDEX-TERM.snapshot metadata, then the store's bytes in checksummed blocks; 20 digits each
 *   reserve.tmp         room for a full disk (log_reserve.c)
 *   *.tmp               unfinished work, removed at start
 *
 * A torn tail (an incomplete last write that was never acknowledged) is cut. Anything else that does not verify is
 * corruption: log_open fails with DATA_LOSS, naming file and offset and the remedy, and changes nothing. */
#ifndef LAPSE_RAFT_LOG_LOG_H
#define LAPSE_RAFT_LOG_LOG_H

#include "base/histogram.h"
#include "raft/log/disk.h"
#include "raft/log/storage.h"

/* How long the disk took to make entries durable, over all logs of the process. */
extern struct histogram log_sync_times;

/* Enough for "name-" and a ULID. */
#define CLUSTER_ID_SIZE 92

/* Stands in for the cluster id while a new epoch is being created (raft/replica/new_epoch.h). Such a node must not
 * start. */
#define CLUSTER_ID_UNFINISHED "unfinished"

struct log_identity {
    char cluster[CLUSTER_ID_SIZE]; /* empty: a newcomer that has not joined a cluster yet */
    uint64_t node_id;
};

/* Makes an empty log for a node. FAILED_PRECONDITION when the directory already holds one (it is left untouched).
 * With `first` (a cluster's bootstrap) the log starts at term 1 with these entries; else it is empty at term 0. */
lapse_result log_format(struct disk *disk, const struct log_identity *identity, const struct log_entry *first,
                        uint32_t n_first, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the cluster id of a newcomer once it is known. Blocking; FAILED_PRECONDITION when it has another one already.
 * Touches no file of the disk queues, so it may run beside them, on one thread at a time. */
lapse_result log_adopt_cluster(struct log *log, const char *cluster, struct lapse_error *error) LAPSE_MUST_USE;

/* Changes the cluster id for a new epoch: from now on, nodes of the previous epoch refuse this node. Blocking; only for
 * a stopped node. */
lapse_result log_rename_cluster(struct log *log, const char *cluster, struct lapse_error *error) LAPSE_MUST_USE;

struct log_state {
    struct log_identity identity;
    uint64_t term;
    uint64_t voted_for;
    bool has_snapshot;
    struct snapshot_meta snapshot; /* the caller owns one reference */
    struct store *store;           /* restored from the snapshot; NULL without one; the caller owns it */
    uint64_t first_index;          /* of entries[0]; with no entries: the next index */
    struct log_entry *entries;     /* the caller owns them, and one blob reference for each */
    uint32_t n_entries;
    bool torn_tail_cut; /* for the daemon's log: what was cut where */
    char note[LAPSE_ERROR_MESSAGE_SIZE];
};

struct log_options {
    uint64_t segment_bytes;            /* 0: LIMIT_SEGMENT_BYTES */
    const struct store_options *store; /* for restoring; may be NULL */
    uint64_t reserve_bytes;            /* space kept free for revocations and expiry; 0: none */
};

/* Opens and verifies everything. FAILED_PRECONDITION when log_format never ran here. The caller still owns `disk`,
 * which must outlive the log. */
lapse_result log_open(struct disk *disk, const struct log_options *options, struct log **log, struct log_state *state,
                      struct lapse_error *error) LAPSE_MUST_USE;
void log_state_free(struct log_state *state);
void log_close(struct log *log);

/* True while the free space is below the reserve: grants are refused, revocations and expiry go on. Any thread. */
bool log_is_low_on_space(const struct log *log);
/* Free bytes on the disk at the last check; 0: not checked yet, or there is no reserve. Any thread. */
uint64_t log_free_bytes(const struct log *log);
/* Checks the free space now: other writers also fill and empty the disk while the log is idle. Any thread. */
void log_look_at_space(struct log *log);

/* Returns FAILED_PRECONDITION if the directory was written by a release from 0.1 to 0.4. Reads only the identity, and
 * leaves all other faults to log_open. Call it before any other file of the directory is read or written. */
lapse_result log_check_version(struct disk *disk, struct lapse_error *error) LAPSE_MUST_USE;

/* Offline check for operators (`lapsed verify`): like log_open but visits everything and reports the first fault. */
lapse_result log_verify(struct disk *disk, struct lapse_error *error) LAPSE_MUST_USE;

#endif
