/* Restarts a cluster with one node: from a backup, or from a survivor's data when a majority is permanently lost. Works
 * on the data directory of a stopped node.
 *
 *   backup --install--> empty directory --+
 *                                         +--> identity of the new epoch, then at the log's end: this node alone votes,
 *   survivor's directory -----------------+    BEGIN_EPOCH (store/cluster/epochs.c)
 *
 * Nodes of the previous cluster have a different cluster id, so they and the new node refuse each other. */
#ifndef LAPSE_RAFT_REPLICA_NEW_EPOCH_H
#define LAPSE_RAFT_REPLICA_NEW_EPOCH_H

#include "raft/log/log.h"
#include "store/store.h"

/* What a stopped node has: everything in its log, committed or not. */
struct epoch_base {
    struct log *log;
    struct log_state state;
    struct store *store;
};

struct new_epoch {
    const char *address; /* of this node's peer port, as others will reach it; NULL: as it was */
    uint32_t random;     /* makes the epoch's number differ from that of any other restore */
    int64_t wall_ms;     /* likewise, and higher than that of an earlier one */
    /* The SPIFFE ID of a new operator, who alone is served until the cluster is open; NULL: every operator is
     * served. */
    const char *served;
    bool keep_grants;   /* else all of them end */
    const char *reason; /* why the grants end */
};

/* Puts a backup (a file of the disk `from`) into an empty data directory. FAILED_PRECONDITION when it isn't empty. */
lapse_result epoch_install(struct disk *disk, uint64_t node_id, struct disk *from, const char *name,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Reads everything, and keeps the node's log open until epoch_base_close(). Errors as for log_open(). */
lapse_result epoch_base_open(struct disk *disk, struct epoch_base *base, struct lapse_error *error) LAPSE_MUST_USE;
void epoch_base_close(struct epoch_base *base);
/* Begins the new epoch; `cluster` gets the id by which other nodes join. When it fails, or the machine dies, it can be
 * repeated. */
lapse_result epoch_begin(struct epoch_base *base, const struct new_epoch *plan, char cluster[CLUSTER_ID_SIZE],
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
