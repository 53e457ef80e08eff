/* The audit records that a node stores. Raft does not replicate them, so each node reports them in its Hello
 * (peer_frame.h). node/health/audit_coverage.h compares the reports. */
#ifndef LAPSE_RAFT_PEERS_AUDIT_INVENTORY_H
#define LAPSE_RAFT_PEERS_AUDIT_INVENTORY_H

#include <stdint.h>

/* Equals LIMIT_AUDIT_GAPS, so that a report lists every gap. */
#define AUDIT_INVENTORY_GAPS 64u

/* The revisions from `first` to `last`, inclusive. */
struct revision_range {
    uint64_t first, last;
};

/* The node stores every record from `oldest` to `newest` that is not in a gap. The records before `oldest` were deleted
 * by retention, or precede the backup from which the cluster was restored. */
struct audit_inventory {
    /* 0 if the inventory is unknown: the node has not opened and verified its database. */
    uint64_t oldest;
    uint64_t newest;
    uint32_t n_gaps;
    struct revision_range gaps[AUDIT_INVENTORY_GAPS]; /* In ascending order, without overlaps. */
};

#endif
