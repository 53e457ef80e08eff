/* Detects a shortage of memory before it kills the node: the replica is told, and the leader refuses new access.
 *
 *   |<------------------------- what this node may use ------------------------->|
 *   [ in use: the store, the log's tail, events, ... ][ as much as the store ][ R ]
 *                                              tight: less than another R is left
 *
 * Another store must fit: one that comes from the leader is built beside the present one, and while a snapshot is
 * written, changed data exists twice. R is for what may still grow by itself: queues, connections, revocations. */
#ifndef LAPSE_NODE_CORE_CORE_MEMORY_H
#define LAPSE_NODE_CORE_CORE_MEMORY_H

#include "node/shared/memory.h"
#include "raft/replica/replica.h"

struct core;

struct core_memory {
    struct memory memory;
    struct memory_use use; /* at the last check */
    uint64_t process;      /* memory_of_process at the last check */
    enum replica_memory state;
    uint64_t short_node; /* the node whose shortage was logged; 0: none */
    int64_t short_ms;    /* when a node was last short */
    int64_t trimmed_ms;
};

/* Shrinks the queues that would take too much of a small node's memory. core_open calls it first. */
void core_memory_open(struct core *core);
/* Returns how much one of these queues may take: an eighth of what the node may use. */
uint64_t core_memory_part(const struct core *core);
/* Every 100 ms; `closely` every second. */
void core_memory_look(struct core *core, uint64_t store_bytes, bool closely);

#endif
