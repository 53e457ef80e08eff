/* Computes the longest time during which work was due and no work completed. That is the cost of a fault to waiting
 * clients.
 *
 *   due     |   |   |   |   |   |   |
 *   done     |   |              |||| |        an interval between two completions counts from the time at which
 *                  |<---------->|             the oldest waiting item was due
 *
 * The start of the fault need not be known. In a stream without a fault, the result is the latency of the slowest
 * item. */
#ifndef LAPSE_BENCH_HARNESS_STANDSTILL_H
#define LAPSE_BENCH_HARNESS_STANDSTILL_H

#include <stddef.h>
#include <stdint.h>

/* Both times are from one clock. `done_ns` is 0 if the item never completed; it then does not count as waiting. */
struct standstill_item {
    int64_t due_ns, done_ns;
};

/* Returns the longest interval, in nanoseconds, that ended in [from_ns, to_ns), or 0 if no item completed then. Sorts
 * the items. */
int64_t standstill_longest(struct standstill_item *items, size_t n, int64_t from_ns, int64_t to_ns);

/* Finds the next incident from index *first on, in items that are sorted by due_ns. An incident is a sequence of slow
 * items, which took at least `slow_ns` or were never done, without a second of normal operation between them. Sets
 * *first to its first item and returns its number of items, or 0 if there is none. */
size_t standstill_next_incident(const struct standstill_item *items, size_t n, int64_t slow_ns, size_t *first);

#endif
