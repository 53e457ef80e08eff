/* Tests the detection of machine pauses that the boot clock does not count, on a simulated machine and on the real
 * one. */
#include <math.h>
#include <pthread.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/pause.h"
#include "tests/unit/unit.h"

#define SECOND 1000000.0

/* A simulated machine. `true_us` is the real time. */
struct machine {
    double true_us, boot_us, count;
    double per_us; /* Counter ticks per microsecond. */
    struct pause_mark mark;
};

static struct pause_reading read_both(const struct machine *machine)
{
    return (struct pause_reading){.count = (uint64_t)machine->count, .boot_us = (int64_t)machine->boot_us};
}

static void advance_machine(struct machine *machine, double us, double boot_speed)
{
    machine->true_us += us;
    machine->boot_us += us * boot_speed;
    machine->count += us * machine->per_us;
}

/* Works like clock_boot_us. */
static int64_t read_clock(struct machine *machine)
{
    struct pause_reading now = read_both(machine);
    if (pause_mark_is_old(&machine->mark, now))
        machine->mark = pause_mark_next(&machine->mark, now);
    return now.boot_us + machine->mark.missed_us;
}

/* Runs for `us` and reads the clock every 300 us, like a busy process. */
static void run_busy(struct machine *machine, double us, double boot_speed)
{
    for (double done = 0; done < us; done += 300) {
        advance_machine(machine, 300, boot_speed);
        read_clock(machine);
    }
}

static struct machine machine_started(void)
{
    struct machine machine = {.true_us = 5 * SECOND, .boot_us = 5 * SECOND, .count = 7e12, .per_us = 2096.1};
    machine.mark.at = read_both(&machine);
    run_busy(&machine, 10000, 1);
    return machine;
}

Test(pause, missed_time_is_added_at_the_first_read_and_persists)
{
    struct machine machine = machine_started();
    advance_machine(&machine, 1.4 * SECOND, 0);
    expect_lt(fabs((double)read_clock(&machine) - (machine.true_us)), 200);
    run_busy(&machine, 3 * SECOND, 1);
    advance_machine(&machine, 0.02 * SECOND, 0);
    expect_lt(fabs((double)read_clock(&machine) - (machine.true_us)), 1000);
}

Test(pause, no_run_of_short_pauses_makes_the_clock_slow_by_more_than_one_percent)
{
    struct machine machine = machine_started();
    double before_us = machine.true_us - (double)read_clock(&machine);
    for (int i = 0; i < 1000; i++) {
        run_busy(&machine, 9000 + 37 * i % 3000, 1);
        advance_machine(&machine, 300 + 91 * i % 1500, 0);
    }
    double missing_us = machine.true_us - (double)read_clock(&machine) - before_us;
    expect_leq(missing_us, machine.true_us / 100, "%.0f us in %.0f", missing_us, machine.true_us);
}

Test(pause, a_running_machine_reports_no_missed_time)
{
    struct machine machine = machine_started();
    for (int i = 0; i < 2000; i++) {
        run_busy(&machine, 0.05 * SECOND, i % 2 == 0 ? 1.0005 : 0.9995); /* NTP's maximum slew. */
        advance_machine(&machine, i % 50 == 0 ? 20 * SECOND : 0, 1);     /* The clock is not read for a while. */
    }
    expect_eq(machine.mark.missed_us, 0);
}

Test(pause, suspended_time_is_not_counted_twice)
{
    struct machine machine = machine_started();
    machine.boot_us += 100 * SECOND; /* The boot clock continues, but the counter may stop. */
    read_clock(&machine);
    advance_machine(&machine, 100 * SECOND, 1);
    read_clock(&machine);
    expect_eq(machine.mark.missed_us, 0);
}

Test(pause, a_counter_that_becomes_faster_is_soon_trusted_again)
{
    struct machine machine = machine_started();
    machine.per_us *= 1.3;
    run_busy(&machine, 10 * SECOND, 1);
    expect_leq(machine.mark.missed_us, 0.1 * SECOND);
    int64_t before_us = machine.mark.missed_us;
    advance_machine(&machine, SECOND, 0);
    read_clock(&machine);
    expect_lt(fabs((double)(machine.mark.missed_us - before_us) - (SECOND)), 1000);
}

Test(pause, an_interrupted_reading_is_not_mistaken_for_a_pause)
{
    struct machine machine = machine_started();
    struct pause_reading now = read_both(&machine);
    advance_machine(&machine, 50000, 1);
    now.boot_us = read_both(&machine).boot_us;
    expect_eq(pause_since_us(&machine.mark, now), 0);
}

Test(pause, a_counter_that_decreases_is_detected)
{
    struct machine machine = machine_started();
    struct pause_reading now = read_both(&machine);
    expect_not(pause_counter_went_back(&machine.mark, now));
    now.count -= (uint64_t)(0.1 * SECOND * machine.per_us);
    expect(pause_counter_went_back(&machine.mark, now));
}

/* --- this machine ------------------------------------------------------------------------------------------------- */

static void *watch_clock(void *arg)
{
    int64_t *went_back = arg, last_us = clock_boot_us(), until_us = last_us + 400000;
    for (int64_t now_us = last_us; now_us < until_us; last_us = now_us) {
        now_us = clock_boot_us();
        *went_back += now_us < last_us;
    }
    return NULL;
}

Test(clock, the_clock_is_monotonic_and_misses_no_time_with_many_threads)
{
    pthread_t threads[8];
    int64_t went_back[ARRAY_LEN(threads)] = {0};
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_create(&threads[i], NULL, watch_clock, &went_back[i]), 0);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++) {
        expect_eq(pthread_join(threads[i], NULL), 0);
        expect_eq(went_back[i], 0);
    }
    expect_eq(clock_paused_us(), 0);
}
