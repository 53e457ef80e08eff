#include "bench/harness/stall.h"

#include <stdbool.h>

#include "base/minmax.h"

#define RECOVERED_NS 1000000000

int64_t stall_find_recovery(const struct stall_item *items, size_t n, int64_t fault_ns, size_t n_probes)
{
    int64_t recovery_ns = fault_ns;
    for (size_t i = 0; i < n && n_probes > 0; i++) {
        recovery_ns = max_i64(recovery_ns, items[i].done_ns);
        n_probes -= items[i].due_ns >= fault_ns;
    }
    return recovery_ns;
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
