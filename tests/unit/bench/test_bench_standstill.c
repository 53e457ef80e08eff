/* Tests the measurement of stalls, using streams whose result is known. */

#include "base/check.h"
#include "bench/harness/standstill.h"
#include "tests/unit/unit.h"

#define MS 1000000
#define N 400
#define BEGIN (1000 * MS)

/* Creates one call every 5 ms from BEGIN. Each completes after 1 ms. */
static void make_steady(struct standstill_item items[N])
{
    for (int64_t i = 0; i < N; i++)
        items[i] = (struct standstill_item){BEGIN + i * 5 * MS, BEGIN + i * 5 * MS + MS};
}

/* Simulates a stall: calls that are due or in progress in [from_ns, to_ns) complete in sequence from to_ns. */
static void simulate_stall(struct standstill_item items[N], int64_t from_ns, int64_t to_ns)
{
    for (int64_t i = 0; i < N; i++)
        if (items[i].done_ns >= from_ns && items[i].due_ns < to_ns)
            items[i].done_ns = to_ns + i * 1000;
}

static int64_t longest_stall(struct standstill_item items[N])
{
    return standstill_longest(items, N, 0, INT64_MAX);
}

Test(standstill, an_undisturbed_stream_stalls_no_longer_than_its_latency)
{
    struct standstill_item items[N];
    make_steady(items);
    expect_eq(longest_stall(items), MS);
    expect_eq(standstill_longest(items, 0, 0, INT64_MAX), 0);
}

Test(standstill, a_stall_lasts_from_the_first_waiting_item_to_the_next_completion)
{
    struct standstill_item items[N];
    make_steady(items);
    simulate_stall(items, BEGIN + 503 * MS, BEGIN + 753 * MS);
    /* The first call in the stall was due 2 ms after the stall began. */
    expect_eq(longest_stall(items) / MS, 248);
    expect_eq(standstill_longest(items, N, 0, BEGIN + 503 * MS), MS, "before it");
    expect_eq(standstill_longest(items, N, BEGIN + 800 * MS, INT64_MAX), MS, "and after it");
}

Test(standstill, progress_before_a_fault_takes_effect_does_not_hide_the_stall)
{
    struct standstill_item items[N];
    make_steady(items);
    /* The fault nominally starts at 500 ms, but three more calls complete before it takes effect. */
    simulate_stall(items, BEGIN + 516 * MS + 1, BEGIN + 760 * MS);
    expect_eq(standstill_longest(items, N, BEGIN + 500 * MS, INT64_MAX) / MS, 240);
}

Test(standstill, idle_time_is_not_a_stall)
{
    struct standstill_item items[] = {{BEGIN, BEGIN + MS}, {BEGIN + 900 * MS, BEGIN + 902 * MS}, {BEGIN + 5 * MS, 0}};
    expect_eq(standstill_longest(items, ARRAY_LEN(items), 0, INT64_MAX), 2 * MS);
}

Test(standstill, one_fault_is_one_incident_although_only_every_third_item_is_slow)
{
    struct standstill_item items[N];
    size_t first = 0;
    make_steady(items);
    expect_eq(standstill_next_incident(items, N, 50 * MS, &first), 0);
    for (size_t i = 10; i <= 100; i += 3)
        items[i].done_ns += 100 * MS;
    items[390].done_ns = 0;
    first = 0;
    expect_eq(standstill_next_incident(items, N, 50 * MS, &first), 91);
    expect_eq(first, 10);
    first += 91;
    expect_eq(standstill_next_incident(items, N, 50 * MS, &first), 1, "an item that is never done is slow");
    expect_eq(first, 390);
}
