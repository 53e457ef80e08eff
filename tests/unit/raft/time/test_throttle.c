/* Tests the leader's pacing: how it sizes the batches of expired deadlines by their processing time, and how it pauses
 * under pressure. */

#include "base/limits.h"
#include "raft/time/throttle.h"
#include "tests/unit/unit.h"

#define START_US (1000ll * 1000 * 1000)

static struct throttle new_throttle(void)
{
    struct throttle throttle;
    throttle_init(&throttle);
    return throttle;
}

/* Returns the batch size after it has settled, when processing each deadline takes `each_us`. With `busy`, clients
 * write continuously. */
static uint32_t settled_slice(int64_t each_us, bool busy)
{
    struct throttle throttle = new_throttle();
    int64_t now_us = START_US;
    for (int i = 0; i < 20; i++) {
        int64_t took_us = throttle.slice * each_us;
        now_us += took_us;
        if (busy)
            throttle_took_commands(&throttle, now_us);
        throttle_advanced(&throttle, now_us, took_us, true);
    }
    return throttle.slice;
}

Test(throttle, a_slice_is_sized_to_its_time_budget)
{
    expect_eq(settled_slice(5, true), 200, "a millisecond while others write");
    expect_eq(settled_slice(5, false), 600, "three while nobody does");
    expect_eq(settled_slice(1, false), LIMIT_ADVANCE_BATCH, "never more than a command's limit");
    expect_eq(settled_slice(1000, true), 100, "never so few that the entry costs more than they do");
}

Test(throttle, one_measurement_changes_a_slice_by_half_at_most)
{
    struct throttle throttle = new_throttle();
    throttle_advanced(&throttle, START_US, 10 * 1000 * 1000, true);
    expect_eq(throttle.slice, LIMIT_ADVANCE_BATCH / 2);
    throttle_advanced(&throttle, START_US, 1, true);
    expect_eq(throttle.slice, LIMIT_ADVANCE_BATCH);
    throttle_advanced(&throttle, START_US, 0, true);
    expect_eq(throttle.slice, LIMIT_ADVANCE_BATCH, "a clock that did not advance is no measurement");
}

Test(throttle, a_partial_slice_is_not_a_measurement)
{
    struct throttle throttle = new_throttle();
    throttle_advanced(&throttle, START_US, 10 * 1000 * 1000, false);
    expect_eq(throttle.slice, LIMIT_ADVANCE_BATCH);
}

Test(throttle, slices_are_not_reduced_for_a_writer_that_has_long_been_idle)
{
    struct throttle throttle = new_throttle();
    throttle_took_commands(&throttle, START_US);
    for (int i = 0; i < 20; i++)
        throttle_advanced(&throttle, START_US + 200 * 1000, throttle.slice * 5, true);
    expect_eq(throttle.slice, 600);
}

static int64_t advance_pause(uint32_t pressure)
{
    struct throttle throttle = new_throttle();
    throttle_set_pressure(&throttle, pressure);
    throttle_advanced(&throttle, START_US, 1000, false);
    return throttle.advance_us - START_US;
}

static int64_t commands_pause(uint32_t pressure)
{
    struct throttle throttle = new_throttle();
    throttle_set_pressure(&throttle, pressure);
    throttle_took_commands(&throttle, START_US);
    return throttle.commands_us - START_US;
}

Test(throttle, pressure_slows_deadlines_first_and_stops_nothing)
{
    expect_eq(advance_pause(0), 0);
    expect_eq(advance_pause(25), 0);
    expect_eq(advance_pause(30), 25 * 1000);
    expect_eq(advance_pause(100), 200 * 1000);
    expect_eq(commands_pause(50), 0);
    expect_eq(commands_pause(60), 10 * 1000);
    expect_eq(commands_pause(100), 50 * 1000);
}
