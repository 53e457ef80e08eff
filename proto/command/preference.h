/* Where the leader should be: the structs of lapse.v1.LeaderPreference, where the members are explained. The rules:
 * docs/design/replication.md#preferred-leaders. */
#ifndef LAPSE_PROTO_COMMAND_PREFERENCE_H
#define LAPSE_PROTO_COMMAND_PREFERENCE_H

#include <stdint.h>

#include "base/limits.h"

struct preferred_node {
    uint64_t id;
};

struct leader_preference {
    struct preferred_node nodes[LIMIT_PEERS];
    uint32_t n_nodes;
    int64_t set_ms;
};

/* 0 for the best node. All nodes that aren't named share the last rank, `n_nodes`. */
static inline uint32_t preference_rank(const struct leader_preference *preference, uint64_t id)
{
    uint32_t rank = 0;
    while (rank < preference->n_nodes && preference->nodes[rank].id != id)
        rank++;
    return rank;
}

#endif
