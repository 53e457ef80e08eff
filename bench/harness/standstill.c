#include "bench/harness/standstill.h"

#include <stdbool.h>
#include <stdlib.h>

#include "base/minmax.h"

#define RECOVERED_NS 1000000000

/* Sorts by completion time. Items that never completed come first. */
static int by_done(const void *a, const void *b)
{
    int64_t left = ((const struct standstill_item *)a)->done_ns, right = ((const struct standstill_item *)b)->done_ns;
    return (left > right) - (left < right);
}

/* Iterates from the last completed item to the first, which yields the oldest waiting item at each completion. */
int64_t standstill_longest(struct standstill_item *items, size_t n, int64_t from_ns, int64_t to_ns)
{
    int64_t oldest_ns = INT64_MAX, longest_ns = 0;
    qsort(items, n, sizeof items[0], by_done);
    for (size_t i = n; i > 0 && items[i - 1].done_ns != 0; i--) {
        int64_t done_ns = items[i - 1].done_ns, before_ns = i > 1 ? items[i - 2].done_ns : 0;
        oldest_ns = min_i64(items[i - 1].due_ns, oldest_ns);
        if (done_ns >= from_ns && done_ns < to_ns)
            longest_ns = max_i64(longest_ns, done_ns - max_i64(before_ns, oldest_ns));
    }
    return longest_ns;
}

static bool is_slow(const struct standstill_item *item, int64_t slow_ns)
{
    return item->done_ns == 0 ? item->due_ns != 0 : item->done_ns - item->due_ns >= slow_ns;
}

size_t standstill_next_incident(const struct standstill_item *items, size_t n, int64_t slow_ns, size_t *first)
{
    while (*first < n && !is_slow(&items[*first], slow_ns))
        ++*first;
    size_t count = 0;
    int64_t end_ns = 0;
    for (size_t i = *first; i < n && (count == 0 || items[i].due_ns <= end_ns + RECOVERED_NS); i++) {
        if (!is_slow(&items[i], slow_ns))
            continue;
        end_ns = max_i64(end_ns, max_i64(items[i].due_ns, items[i].done_ns));
        count = i + 1 - *first;
    }
    return count;
}
