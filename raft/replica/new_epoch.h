/* Restarts a cluster with a single node, either from a backup or from a surviving node's data after a majority was lost
 * permanently. It operates on the data directory of a stopped node.
 *
 *   backup --install--> empty directory --+
 *                                         +--> new cluster ID; then two entries: this node as the only voter,
 *   survivor's directory -----------------+    and BEGIN_EPOCH (store/cluster/epochs.c)
 *
 * The nodes of the previous cluster have a different cluster ID, so they and the new node reject each other.
 *
 * A node that joins the new cluster first receives the snapshot and the entries from before the epoch. Their
 * configurations list the previous voters, whose IDs the new nodes usually have. Such nodes could elect a second leader
 * among themselves, or reject the real leader. A node therefore ignores all configurations until it has reached the
 * epoch that its cluster ID names. */
#ifndef LAPSE_RAFT_REPLICA_NEW_EPOCH_H
#define LAPSE_RAFT_REPLICA_NEW_EPOCH_H

#include "raft/log/log.h"
#include "store/store.h"

/* The state of a stopped node, including all entries of its log, whether committed or not. */
struct epoch_base {
    struct log *log;
    struct log_state state;
    struct store *store;
};

struct new_epoch {
    /* Address at which other nodes reach this node's peer port, or NULL to keep the current address. */
    const char *address;
    uint32_t random; /* Makes the epoch number differ from that of any other restore. */
    int64_t wall_ms; /* Makes the epoch number higher than that of an earlier restore. */
    /* SPIFFE ID of a new operator, who is the only caller that is served until the cluster is opened. With NULL, all
     * operators are served. */
    const char *served;
    bool keep_grants;   /* If false, all grants are revoked. */
    const char *reason; /* The reason that is recorded when the grants are revoked. */
};

/* Returns whether the data directory is between epoch_install and the end of epoch_begin, or inside either. */
bool epoch_is_unfinished(struct disk *disk);
/* Installs the backup `name` from the disk `from` in an empty data directory. It can be retried after a failure or a
 * crash, until epoch_begin has appended an entry. Returns FAILED_PRECONDITION if the directory contains any other log,
 * or if the backup's feature level is no longer supported. */
lapse_result epoch_install(struct disk *disk, uint64_t node_id, struct disk *from, const char *name,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Loads the node's state and keeps its log open until epoch_base_close. It fails like log_open, and also if an entry
 * cannot be applied or the node has never joined a cluster. */
lapse_result epoch_base_open(struct disk *disk, struct epoch_base *base, struct lapse_error *error) LAPSE_MUST_USE;
void epoch_base_close(struct epoch_base *base);
/* Begins the new epoch. `cluster` receives the cluster ID with which other nodes join. It can be retried after a
 * failure or a crash. */
lapse_result epoch_begin(struct epoch_base *base, const struct new_epoch *plan, char cluster[CLUSTER_ID_SIZE],
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the epoch that epoch_begin has put into a cluster ID, or 0 for a cluster that was never restored. */
uint64_t epoch_of_cluster(const char *cluster);
/* Returns whether the snapshot or the log contains the start of `epoch`. The result is always true for 0. */
bool epoch_is_stored(const struct log_state *state, uint64_t epoch);

#endif
