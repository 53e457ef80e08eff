#include "bench/harness/stall.h"

#include "base/minmax.h"

#define RECOVERED_NS 1000000000

bool stall_overlaps(const struct stall_item *item, int64_t from_ns, int64_t until_ns)
{
    return item->done_ns >= max_i64(item->due_ns, from_ns) && item->due_ns < until_ns;
}

struct stall_item stall_find_slowest(const struct stall_item *items, size_t n, int64_t from_ns, int64_t until_ns)
{
    struct stall_item slowest = {0};
    for (size_t i = 0; i < n; i++)
        if (stall_overlaps(&items[i], from_ns, until_ns) &&
            items[i].done_ns - items[i].due_ns >= slowest.done_ns - slowest.due_ns)
            slowest = items[i];
    return slowest;
}

int64_t stall_sum_overlaps(const struct stall_item *items, size_t n, int64_t from_ns, int64_t until_ns)
{
    int64_t sum_ns = 0;
    for (size_t i = 0; i < n; i++)
        if (stall_overlaps(&items[i], from_ns, until_ns))
            sum_ns += min_i64(items[i].done_ns, until_ns) - max_i64(items[i].due_ns, from_ns);
    return sum_ns;
}

static bool is_slow(const struct stall_item *item, int64_t slow_ns)
{
    return item->done_ns == 0 ? item->due_ns != 0 : item->done_ns - item->due_ns >= slow_ns;
}

size_t stall_next_incident(const struct stall_item *items, size_t n, int64_t slow_ns, size_t *first)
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
