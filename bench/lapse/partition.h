/* A network in which any node can be partitioned from the others, while clients still reach all nodes.
 *
 *   this program (its own namespace, 10.77.0.254) -- bridge --+-- node 1's namespace, 10.77.0.1
 *                                                             +-- node 2's namespace, 10.77.0.2 ...
 *
 * The network is not visible from outside, and disappears when this program exits. A partition is silent, as in a real
 * network failure: packets go to an unused hardware address. No error is returned, and connections stay open. */
#ifndef LAPSE_BENCH_LAPSE_PARTITION_H
#define LAPSE_BENCH_LAPSE_PARTITION_H

#include <stdbool.h>
#include <stdint.h>

#include "base/result.h"

/* Moves this program permanently into its own network namespace. Call it before any other thread is started. It
 * requires root (or CAP_NET_ADMIN and CAP_SYS_ADMIN), `ip` and `nsenter`, and returns FAILED_PRECONDITION with the
 * missing requirement. */
lapse_result partition_isolate(struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether partition_isolate() has succeeded. The nodes must then run in a partition's namespaces. */
bool partition_is_isolated(void);

struct partition;

/* Creates namespaces for nodes 1 to n. `log` is a file for the commands' output. Call it after partition_isolate(). */
lapse_result partition_new(uint32_t n, const char *log, struct partition **partition,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the partition. Its namespaces exist until their processes have exited. Accepts NULL. */
void partition_free(struct partition *partition);

/* Writes a node's address, such as "10.77.0.1". `size` must be at least 16. */
void partition_address(uint32_t node, char *address, size_t size);
/* A `prepare` callback for process_start that moves the child into a node's namespace. Its argument is the result of
 * partition_namespace. */
void partition_prepare(void *node_namespace);
void *partition_namespace(struct partition *partition, uint32_t node);

/* Partitions the node from all other nodes in both directions, or reconnects it. */
lapse_result partition_cut(struct partition *partition, uint32_t node, bool cut,
                           struct lapse_error *error) LAPSE_MUST_USE;

#endif
