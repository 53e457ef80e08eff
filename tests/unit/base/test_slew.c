/* Tests the correction of slews on a simulated machine. */
#include "base/slew.h"

#include "tests/sim/prng.h"
#include "tests/unit/unit.h"

#define SECOND_US 1000000

struct machine {
    double raw_us, monotonic_us, suspended_us;
    struct slew_mark mark;
};

static void advance_machine(struct machine *machine, double us, double slew)
{
    machine->raw_us += us;
    machine->monotonic_us += us * (1 + slew);
}

/* Works like clock.c. The thread is interrupted for `interrupted_us` after it has read the raw clock. */
static int64_t read_clock(struct machine *machine, int64_t interrupted_us)
{
    struct slew_reading now = {.raw_us = (int64_t)machine->raw_us, .took_us = interrupted_us};
    advance_machine(machine, (double)interrupted_us, 0);
    now.monotonic_us = (int64_t)machine->monotonic_us;
    now.boot_us = (int64_t)(machine->monotonic_us + machine->suspended_us);
    if (slew_mark_is_old(&machine->mark, now.boot_us))
        machine->mark = slew_mark_next(&machine->mark, now);
    return slew_correct_us(&machine->mark, now.boot_us);
}

Test(slew, G3_random_slews_change_no_duration_by_more_than_a_third_of_the_assumed_error)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct prng prng = {seed};
        struct machine machine = {0};
        int64_t last_us = 0;
        for (int phase = 0; phase < 20; phase++) {
            const double slew = ((double)prng_below(&prng, 2001) - 1000) / 10000;
            const uint64_t gap_us_max = (uint64_t)100 << prng_below(&prng, 16);
            const double start_us = machine.raw_us + machine.suspended_us;
            const int64_t clock_start_us = last_us;
            for (int i = 0; i < 300; i++) {
                advance_machine(&machine, (double)prng_below(&prng, gap_us_max), slew);
                machine.suspended_us += prng_chance(&prng, 1) ? (double)prng_below(&prng, SECOND_US) : 0;
                const int64_t now_us = read_clock(&machine, (int64_t)prng_below(&prng, 3));
                const double passed_us = machine.raw_us + machine.suspended_us - start_us;
                const double error_us = (double)(now_us - clock_start_us) - passed_us;
                expect_geq(now_us, last_us, "seed %d", (int)seed);
                /* The slew can change by 20 % within one interval, both at the start and at the end. */
                expect_leq(error_us < 0 ? -error_us : error_us, passed_us / 300 + 4000, "seed %d", (int)seed);
                last_us = now_us;
            }
        }
    }
}

Test(slew, frequency_corrections_suspensions_and_interrupted_readings_are_kept)
{
    struct prng prng = {1};
    struct machine machine = {0};
    for (int i = 0; i < 10000; i++) {
        advance_machine(&machine, (double)prng_below(&prng, 50000), i / 1000 % 2 == 0 ? 0.0005 : -0.0005);
        machine.suspended_us += prng_chance(&prng, 1) ? SECOND_US : 0;
        (void)read_clock(&machine, prng_chance(&prng, 10) ? 20000 : 0);
        expect_eq(machine.mark.correction_us, 0);
    }
}
