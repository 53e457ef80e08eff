/* Tests the measurement of stalls, using streams whose result is known. */

#include "base/check.h"
#include "bench/harness/stall.h"
#include "tests/unit/unit.h"

#define MS INT64_C(1000000)
#define N 400
#define BEGIN (1000 * MS)

/* Creates one call every 5 ms from BEGIN. Each completes after 1 ms. */
static void make_steady(struct stall_item items[N])
{
    for (int64_t i = 0; i < N; i++)
        items[i] = (struct stall_item){BEGIN + i * 5 * MS, BEGIN + i * 5 * MS + MS};
}

/* Simulates a stall: calls that are due or in progress in [from_ns, to_ns) complete in sequence from to_ns. */
static void simulate_stall(struct stall_item items[N], int64_t from_ns, int64_t to_ns)
{
    for (int64_t i = 0; i < N; i++)
        if (items[i].done_ns >= from_ns && items[i].due_ns < to_ns)
            items[i].done_ns = to_ns + i * 1000;
}

static int64_t find_slowest_ms(const struct stall_item items[N], int64_t from_ms, int64_t until_ms)
{
    const struct stall_item slowest = stall_find_slowest(items, N, BEGIN + from_ms * MS, BEGIN + until_ms * MS);
    return (slowest.done_ns - slowest.due_ns) / MS;
}

Test(stall, a_fault_without_an_effect_has_the_usual_latency)
{
    struct stall_item items[N];
    make_steady(items);
    expect_eq(find_slowest_ms(items, 503, 1000), 1);
    expect_eq(stall_find_slowest(items, 0, BEGIN, INT64_MAX).done_ns, 0);
}

Test(stall, the_slowest_includes_the_operations_in_flight_at_both_ends_and_no_others)
{
    struct stall_item items[N];
    make_steady(items);
    items[10].done_ns = BEGIN + 500 * MS;   /* It completes before the fault. */
    items[200].done_ns = BEGIN + 1900 * MS; /* It is due when the repair starts. */
    items[100].done_ns = BEGIN + 600 * MS;
    expect_eq(find_slowest_ms(items, 503, 1000), 100);
    items[199].done_ns = BEGIN + 1195 * MS;
    expect_eq(find_slowest_ms(items, 503, 1000), 200);
    expect_eq(find_slowest_ms(items, 1000, 2000), 900);
}

Test(stall, progress_of_unaffected_operations_does_not_hide_a_stall)
{
    struct stall_item items[N];
    make_steady(items);
    /* The failure is noticed only after many operations that do not depend on the failed node. */
    simulate_stall(items, BEGIN + 700 * MS, BEGIN + 960 * MS);
    expect_eq(find_slowest_ms(items, 503, 1000), 260);
}

Test(stall, only_the_time_within_a_period_counts_towards_its_sum)
{
    const struct stall_item syncs[] = {{10, 20}, {30, 60}, {70, 80}, {90, 200}, {210, 220}};
    expect_eq(stall_sum_overlaps(syncs, ARRAY_LEN(syncs), 50, 100), 10 + 10 + 10);
}

Test(stall, one_fault_is_one_incident_although_only_every_third_item_is_slow)
{
    struct stall_item items[N];
    size_t first = 0;
    make_steady(items);
    expect_eq(stall_next_incident(items, N, 50 * MS, &first), 0);
    for (size_t i = 10; i <= 100; i += 3)
        items[i].done_ns += 100 * MS;
    items[390].done_ns = 0;
    first = 0;
    expect_eq(stall_next_incident(items, N, 50 * MS, &first), 91);
    expect_eq(first, 10);
    first += 91;
    expect_eq(stall_next_incident(items, N, 50 * MS, &first), 1, "an item that is never done is slow");
    expect_eq(first, 390);
}
