/* Tests the boot clock while one thread is stopped in the middle of an update, on virtual clocks of the kernel. */
#include <semaphore.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "tests/unit/unit.h"

#define STEP_US 100000
/* More readings of the kernel's clocks than one update needs. */
#define READINGS_MAX 12
/* A test hangs if the clock waits for the stopped thread. */
#define TIMEOUT_S 120

static _Atomic(int64_t) raw_us = 1000000, slewed_us = 1000000;
/* The number of readings after which this thread stops; at most 0 if it does not stop. */
static _Thread_local int readings_until_stop;
static sem_t has_stopped, may_continue;

int __wrap_clock_gettime(clockid_t clock, struct timespec *now);
int __wrap_clock_gettime(clockid_t clock, struct timespec *now)
{
    const int64_t us = clock == CLOCK_MONOTONIC_RAW ? raw_us : slewed_us;
    *now = (struct timespec){.tv_sec = us / 1000000, .tv_nsec = us % 1000000 * 1000};
    if (--readings_until_stop == 0)
        CHECK(sem_post(&has_stopped) == 0 && sem_wait(&may_continue) == 0);
    return 0;
}

/* Hides the CPU's counter, which does not follow the virtual clocks. */
int __wrap_prctl(int option, ...);
int __wrap_prctl(int option, ...)
{
    (void)option;
    return -1;
}

static void advance_clocks(int64_t slew_percent)
{
    raw_us += STEP_US;
    slewed_us += STEP_US + STEP_US * slew_percent / 100;
}

static void *update_clock(void *n_readings)
{
    readings_until_stop = *(const int *)n_readings;
    (void)clock_boot_us();
    if (readings_until_stop > 0)
        CHECK(sem_post(&has_stopped) == 0);
    return NULL;
}

/* Slews the clocks, and returns a thread that has stopped its update after `n_readings`, or has completed it. */
static pthread_t start_update(int64_t slew_percent, int n_readings)
{
    pthread_t thread;
    (void)alarm(TIMEOUT_S);
    CHECK(sem_init(&has_stopped, 0, 0) == 0 && sem_init(&may_continue, 0, 0) == 0);
    advance_clocks(slew_percent);
    CHECK(pthread_create(&thread, NULL, update_clock, &n_readings) == 0 && sem_wait(&has_stopped) == 0);
    return thread;
}

static void finish_update(pthread_t thread)
{
    CHECK(sem_post(&may_continue) == 0 && pthread_join(thread, NULL) == 0);
    CHECK(sem_destroy(&has_stopped) == 0 && sem_destroy(&may_continue) == 0);
}

Test(clock_threads, a_reading_neither_waits_for_an_update_nor_exceeds_later_readings)
{
    for (int n_readings = 1; n_readings <= READINGS_MAX; n_readings++) {
        const int64_t before_us = clock_boot_us();
        const pthread_t thread = start_update(8, n_readings);
        raw_us += 1000;
        slewed_us += 900;
        const int64_t during_us = clock_boot_us();
        expect_leq(llabs(during_us - before_us - STEP_US - 1000), STEP_US / 100);
        finish_update(thread);
        expect_geq(clock_boot_us(), during_us, "after %d readings", n_readings);
    }
}

Test(clock_threads, a_fork_does_not_wait_for_an_update_and_the_child_publishes_its_own)
{
    (void)clock_boot_us();
    for (int n_readings = 1; n_readings <= READINGS_MAX; n_readings++) {
        const int64_t before_us = clock_correction_us();
        const pthread_t thread = start_update(-8, n_readings);
        const pid_t child = fork();
        if (child == 0) {
            (void)clock_boot_us();
            _exit(clock_correction_us() - before_us > STEP_US * 7 / 100 ? 0 : 1);
        }
        int status = -1;
        expect_eq(waitpid(child, &status, 0), child);
        expect_eq(status, 0, "after %d readings", n_readings);
        finish_update(thread);
    }
}
