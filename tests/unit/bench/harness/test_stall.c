/* Tests the measurement of stalls, using streams whose result is known. */

#include "base/check.h"
#include "bench/harness/stall.h"
#include "tests/unit/unit.h"

#define MS 1000000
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

Test(stall, a_fault_without_an_effect_ends_when_the_next_operation_completes)
{
    struct stall_item items[N];
    make_steady(items);
    expect_eq(stall_find_recovery(items, N, BEGIN + 503 * MS, 1), BEGIN + 506 * MS);
    expect_eq(stall_find_recovery(items, 0, BEGIN, 1), BEGIN);
}

Test(stall, recovery_waits_for_the_operations_that_were_in_flight)
{
    struct stall_item items[N];
    make_steady(items);
    items[100].done_ns = BEGIN + 900 * MS;
    expect_eq(stall_find_recovery(items, N, BEGIN + 503 * MS, 1), BEGIN + 900 * MS);
}

Test(stall, progress_of_unaffected_operations_does_not_hide_a_stall)
{
    struct stall_item items[N];
    make_steady(items);
    /* The first three operations after the fault do not depend on the failed node. */
    simulate_stall(items, BEGIN + 516 * MS + 1, BEGIN + 760 * MS);
    expect_eq((stall_find_recovery(items, N, BEGIN + 503 * MS, 4) - BEGIN) / MS, 760);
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
