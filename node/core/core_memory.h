/* Detects memory pressure before it kills the node. The replica is notified, and the leader refuses new access.
 *
 *   |<------------------------- what this node may use ------------------------->|
 *   [ in use: the store, the log's tail, events, ... ][ as much as the store ][ R ]
 *                                              tight: less than another R is left
 *
 * A second store must fit into memory. A store received from the leader is built next to the current one, and changed
 * data exists twice while a snapshot is written. The reserve R covers memory that may still grow without new access:
 * queues, connections and revocations. */
#ifndef LAPSE_NODE_CORE_CORE_MEMORY_H
#define LAPSE_NODE_CORE_CORE_MEMORY_H

#include "node/shared/memory.h"
#include "raft/replica/replica.h"

struct core;

struct core_memory {
    struct memory memory;
    struct memory_use use; /* Result of the last check. */
    uint64_t process;      /* memory_of_process at the last check. */
    enum replica_memory state;
    uint64_t short_node; /* The node whose memory shortage was last logged, or 0. */
    int64_t short_ms;    /* When a node was last short of memory. */
    int64_t trimmed_ms;
    _Atomic(uint64_t) headroom_bytes;
};

/* Shrinks the queues that would take too much of a small node's memory. core_open calls it first. */
void core_memory_open(struct core *core);
/* Returns the maximum size of each of the node's large queues and caches, which is an eighth of the node's memory
 * limit. */
uint64_t core_memory_part(const struct core *core);
/* Returns the number of bytes that the node can still allocate before all new access is refused. Any thread. */
uint64_t core_memory_headroom(const struct core *core);
/* Updates the memory state. Called every 100 ms, with `closely` set once a second. */
void core_memory_update(struct core *core, uint64_t store_bytes, bool closely);

#endif
