/* The preferred leaders. lapse.v1.LeaderPreference documents the members, and
 * docs/design/replication.md#preferred-leaders describes the rules. */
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

/* Returns a node's rank, where 0 is the most preferred. All unlisted nodes have the last rank, `n_nodes`. */
static inline uint32_t preference_rank(const struct leader_preference *preference, uint64_t id)
{
    uint32_t rank = 0;
    while (rank < preference->n_nodes && preference->nodes[rank].id != id)
        rank++;
    return rank;
}

#endif
