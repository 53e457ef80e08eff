/* Detects memory pressure before it kills the node. The replica is notified, and the leader refuses new access.
 *
 *   |<------------------------- what this node may use ------------------------->|
 *   [ in use: the store, the log's tail, events, ... ][ as much as the store ][ R ]
 *                                              tight: less than another R is left
 *
 * A second store must fit into memory. A store received from the leader is built next to the current one, and changed
 * data exists twice while a snapshot is written. The reserve R covers memory that may still grow without new access:
 * queues, connections and revocations. */
#ifndef LAPSE_NODE_HEALTH_MEMORY_MONITOR_H
#define LAPSE_NODE_HEALTH_MEMORY_MONITOR_H

#include "node/context/context.h"

struct memory_monitor;

/* Determines and logs the node's memory limit. */
struct memory_monitor *memory_monitor_new(const struct core_context *context);
/* Applies limits.memory-bytes after a reload. */
void memory_monitor_reload(struct memory_monitor *monitor);
void memory_monitor_free(struct memory_monitor *monitor);
/* Returns the maximum size of each of the node's large queues and caches, which is an eighth of the node's memory
 * limit. */
uint64_t memory_monitor_part(const struct memory_monitor *monitor);
/* Returns the number of bytes that the node may use, or 0 before the first update. Any thread. */
uint64_t memory_monitor_limit(const struct memory_monitor *monitor);
/* Returns the number of bytes that the node can still allocate before all new access is refused. Any thread. */
uint64_t memory_monitor_headroom(const struct memory_monitor *monitor);
/* Updates the memory state. Called every 100 ms, with `closely` set once a second. */
void memory_monitor_update(struct memory_monitor *monitor, uint64_t store_bytes, bool closely);
/* Returns the state at the last update. */
enum replica_memory memory_monitor_state(const struct memory_monitor *monitor);

#endif
