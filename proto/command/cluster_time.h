/* What the cluster knows about its own clock: lapse.v1.ClusterTime. raft/replica/replica_clock.c determines it. */
#ifndef LAPSE_PROTO_COMMAND_CLUSTER_TIME_H
#define LAPSE_PROTO_COMMAND_CLUSTER_TIME_H

#include <stdbool.h>
#include <stdint.h>

struct cluster_time {
    bool unverified;       /* access is denied, since any deadline may have passed */
    int64_t slow_until_ms; /* the time was ahead and runs at half speed until this moment; 0: it keeps pace */
};

#endif
