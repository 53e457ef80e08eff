/* Finds the operations of an open loop that a stall has affected. */
#ifndef LAPSE_BENCH_HARNESS_STALL_H
#define LAPSE_BENCH_HARNESS_STALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Both times are from one clock. `done_ns` is 0 if the operation never completed. All functions take arrays that are
 * sorted by `due_ns`. */
struct stall_item {
    int64_t due_ns, done_ns;
};

/* Returns whether the item has completed, and was in flight at some time from `from_ns` until before `until_ns`. */
bool stall_overlaps(const struct stall_item *item, int64_t from_ns, int64_t until_ns);
/* Returns the slowest of the items that overlap this period, or a zeroed item if there is none. */
struct stall_item stall_find_slowest(const struct stall_item *items, size_t n, int64_t from_ns, int64_t until_ns);
/* Returns the total time that the items were in flight within this period. */
int64_t stall_sum_overlaps(const struct stall_item *items, size_t n, int64_t from_ns, int64_t until_ns);

/* Finds the next incident from index *first on. An incident is a sequence of slow items, which took at least `slow_ns`
 * or never completed, without a second of normal operation between them. Sets *first to its first item and returns its
 * number of items, or 0 if there is none. */
size_t stall_next_incident(const struct stall_item *items, size_t n, int64_t slow_ns, size_t *first);

#endif
