/* The measurements that a node reports to all other nodes in its Hello (peer_frame.h). Except for `audit`,
 * PEER_FAULT_REPLAYING and PEER_FAULT_AUDIT_UNWRITABLE, they serve only for diagnosis (node/health/diagnosis.h) and for
 * the checks of planned changes (node/health/viability.c). */
#ifndef LAPSE_RAFT_PEERS_PEER_HEALTH_H
#define LAPSE_RAFT_PEERS_PEER_HEALTH_H

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "net/crl_summary.h"
#include "raft/peers/audit_inventory.h"

/* Problems that only a node itself can detect. The numbers are those of the peer protocol. */
enum peer_fault {
    PEER_FAULT_NO_LEASE = 1, /* The node has not been able to renew the leases of its points for several seconds. */
    PEER_FAULT_DISK_LOW = 2,
    PEER_FAULT_DISK_FILLING = 4,
    PEER_FAULT_MEMORY_TIGHT = 8,
    PEER_FAULT_MEMORY_SHORT = 16,
    PEER_FAULT_CERTIFICATE_REJECTED = 32,
    PEER_FAULT_AUDIT_DISPUTED = 64,     /* Another node has signed audit records that differ from this node's. */
    PEER_FAULT_HISTORY_LOST = 128,      /* An enforcement point has recently presented a history that the node lacks. */
    PEER_FAULT_AUDIT_CORRUPT = 256,     /* The node has found modified or damaged audit records since its start. */
    PEER_FAULT_FILES_MISSING = 512,     /* Files of its Raft log were deleted while it was running. */
    PEER_FAULT_AUDIT_UNWRITABLE = 1024, /* Audit records are waiting, because its writes fail or hang. */
    PEER_FAULT_REPLAYING = 2048,        /* The node has not applied the Raft log with which it has started. */
    PEER_FAULT_COPY_ON_WRITE = 4096,    /* Its data directory is on a copy-on-write file system. */
    PEER_FAULT_WEBHOOK_SKIPPED = 8192,  /* As the leader, it has recently skipped an event of a webhook. */
    PEER_FAULT_CA_FILE_OUTDATED = 16384, /* Its CA file lacks revocations that it has kept from an earlier file. */
};

/* The webhooks that a node would deliver as the leader. */
struct webhook_set {
    bool is_known; /* False for a node of 1.0.0-rc.4. */
    uint32_t n;
    uint32_t name_hashes[LIMIT_HOOKS];
};

struct peer_health {
    bool is_known;            /* The other members are set. */
    uint64_t log_index;       /* The index up to which the node has both synced and applied the log. */
    uint32_t sync_us;         /* Median duration of its latest syncs, or 0 if there was none recently. */
    uint32_t disk_stalled_ms; /* Time for which its pending log writes have made no progress. */
    uint32_t pause_ms;        /* The longest recent pause of its event loop. */
    uint32_t long_pauses;     /* Number of recent pauses that could have caused an election. */
    /* Bit i is set if the responses of the member at position i of its configuration were repeatedly overdue. */
    uint32_t slow_members;
    struct audit_inventory audit;
    /* The times in the remaining members are Unix times. */
    uint32_t faults;                             /* Bit set of enum peer_fault. */
    uint32_t clock_offset_s;                     /* The absolute difference between its wall clock and cluster time. */
    int64_t certificate_expires_s, ca_expires_s; /* The earliest expiry of its own and of its CA certificates. */
    int64_t last_backup_s;                       /* The newest backup that it has a report of, from any node. */
    int64_t last_audit_backup_s;                 /* Like last_backup_s, for the audit backup. */
    int64_t serving_since_s; /* The earliest time at which any node has served this cluster, or 0. */
    /* Bit sets like slow_members, which include the node itself: the members to which it has an outgoing connection,
     * and those of them that respond. */
    uint32_t connected_members, reached_members;
    struct crl_summary crls;
    struct webhook_set webhooks;
};

#endif
