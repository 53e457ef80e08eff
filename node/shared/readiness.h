/* Whether the node serves linearizable calls, and why not. Only the core loop writes the members, and any thread may
 * read them. Each member is at most one round of housekeeping or one readiness check old. */
#ifndef LAPSE_NODE_SHARED_READINESS_H
#define LAPSE_NODE_SHARED_READINESS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct readiness {
    /* The latest readiness check has succeeded, the disk is not stalled, and the core is not closing. */
    _Atomic(bool) is_ready;
    _Atomic(bool) is_disk_stalled;
    _Atomic(uint32_t) peers_up; /* Number of members to which this node has an outgoing connection. */
};

#endif
