/* Finds the operations of an open loop that a stall has affected.
 *
 *                    fault                 recovery
 *   operations   |--|  |                      |
 *                   |--+----------------------|        These three overlap the fault. The others do not, and would
 *                      | |-------------------||        hide its effect if they were part of the same percentile.
 *                      |          |-----------+|
 *                      |                      |  |--|
 */
#ifndef LAPSE_BENCH_HARNESS_STALL_H
#define LAPSE_BENCH_HARNESS_STALL_H

#include <stddef.h>
#include <stdint.h>

/* Both times are from one clock. `done_ns` is 0 if the operation never completed. All functions take arrays that are
 * sorted by `due_ns`. */
struct stall_item {
    int64_t due_ns, done_ns;
};

/* Returns the time at which the system had recovered from a fault: when the operations in flight at `fault_ns`, and
 * the first `n_probes` operations that were due afterwards, had all completed. The result is at least `fault_ns`. */
int64_t stall_find_recovery(const struct stall_item *items, size_t n, int64_t fault_ns, size_t n_probes);

/* Finds the next incident from index *first on. An incident is a sequence of slow items, which took at least `slow_ns`
 * or never completed, without a second of normal operation between them. Sets *first to its first item and returns its
 * number of items, or 0 if there is none. */
size_t stall_next_incident(const struct stall_item *items, size_t n, int64_t slow_ns, size_t *first);

#endif
