/* The state of cluster time (lapse.v1.ClusterTime). raft/replica/replica_clock.c determines it. */
#ifndef LAPSE_PROTO_COMMAND_CLUSTER_TIME_H
#define LAPSE_PROTO_COMMAND_CLUSTER_TIME_H

#include <stdbool.h>
#include <stdint.h>

struct cluster_time {
    bool unverified;       /* All access is denied, because any deadline may have passed. */
    int64_t slow_until_ms; /* The time was ahead, and runs at half speed until this value; 0 means normal speed. */
};

#endif
