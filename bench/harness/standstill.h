/* The longest time in which something was due and nothing was done: what a fault costs those who wait.
 *
 *   due     |   |   |   |   |   |   |
 *   done     |   |              |||| |        an interval between two that are done counts from when the oldest of
 *                  |<---------->|             those that wait was due
 *
 * Nobody has to know when the fault began. In a stream without any fault it is the slowest item. */
#ifndef LAPSE_BENCH_HARNESS_STANDSTILL_H
#define LAPSE_BENCH_HARNESS_STANDSTILL_H

#include <stddef.h>
#include <stdint.h>

/* Moments of one clock. `done_ns` 0: never done; then nobody is assumed to have waited for it. */
struct standstill_item {
    int64_t due_ns, done_ns;
};

/* The longest interval, in nanoseconds, that ended in [from_ns, to_ns); 0: nothing was done then. Sorts the items. */
int64_t standstill_longest(struct standstill_item *items, size_t n, int64_t from_ns, int64_t to_ns);

/* Finds the next incident from index *first on, in items that are sorted by due_ns. An incident is a sequence of slow
 * items, which took at least `slow_ns` or were never done, without a second of normal operation between them. Sets
 * *first to its first item and returns its number of items, or 0 if there is none. */
size_t standstill_next_incident(const struct standstill_item *items, size_t n, int64_t slow_ns, size_t *first);

#endif
