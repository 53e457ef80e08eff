/* The measurements that a node reports to all other nodes in its Hello (peer_frame.h). Except for `audit`, they
 * serve only for diagnosis (node/core/diagnosis.h), so no guarantee depends on them. */
#ifndef LAPSE_RAFT_PEERS_PEER_HEALTH_H
#define LAPSE_RAFT_PEERS_PEER_HEALTH_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/peers/audit_inventory.h"

struct peer_health {
    bool is_known;            /* False in a Hello of release 0.5.0, which has none of the other members. */
    uint64_t log_index;       /* The index up to which the node has both synced and applied the log. */
    uint32_t sync_us;         /* Median duration of its latest syncs, or 0 if there was none recently. */
    uint32_t disk_stalled_ms; /* Time for which its pending log writes have made no progress. */
    uint32_t pause_ms;        /* The longest recent pause of its event loop. */
    uint32_t long_pauses;     /* Number of recent pauses that could have caused an election. */
    /* Bit i is set if the responses of the member at position i of its configuration were repeatedly overdue. */
    uint32_t slow_members;
    struct audit_inventory audit;
};

#endif
