/* Records pauses of the machine. Usage: machine-pauses [AT_LEAST_MS]
 *
 * On each CPU, a real-time thread repeatedly sleeps for 10 ms. Load cannot delay that thread, because it has the
 * highest priority. If it wakes at least AT_LEAST_MS late, the CPU was not running, for example because a hypervisor
 * had descheduled it or paused the machine. Each pause is printed as one line, with its start and length in seconds and
 * the CPU's number:
 *
 *    BEGIN LENGTH PROCESSOR        1797912755.288 0.731 1
 *
 * The program runs until it is terminated or its parent exits. It exits with 77 if real-time priority is not
 * permitted. */
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"

#define SLEEP_US 10000
/* The default for the shortest pause that is reported. Hosts that ration CPU time often stop a busy machine for about
 * 0.1 s, and tests must tolerate such short pauses. */
#define AT_LEAST_MS 200
#define CANT_TELL 77

static int64_t at_least_us = AT_LEAST_MS * 1000;

/* Prints the pauses of one CPU. The time spent printing is not measured, because a slow disk could delay the write. */
static void *watch_processor(void *arg)
{
    int processor = (int)(intptr_t)arg;
    for (;;) {
        int64_t wall_ms = clock_wall_ms(), slept_us = clock_boot_us();
        (void)usleep(SLEEP_US);
        slept_us = clock_boot_us() - slept_us;
        if (slept_us - SLEEP_US >= at_least_us)
            printf("%.3f %.3f %d\n", (double)wall_ms / 1000, (double)slept_us / 1000000, processor);
    }
    return NULL;
}

static int start_watching(int processor)
{
    pthread_t thread;
    pthread_attr_t attributes;
    cpu_set_t one;
    CPU_ZERO(&one);
    CPU_SET(processor, &one);
    struct sched_param priority = {.sched_priority = sched_get_priority_max(SCHED_FIFO)};
    CHECK(pthread_attr_init(&attributes) == 0 &&
          pthread_attr_setinheritsched(&attributes, PTHREAD_EXPLICIT_SCHED) == 0);
    CHECK(pthread_attr_setschedpolicy(&attributes, SCHED_FIFO) == 0 &&
          pthread_attr_setschedparam(&attributes, &priority) == 0);
    CHECK(pthread_attr_setaffinity_np(&attributes, sizeof one, &one) == 0);
    int failed = pthread_create(&thread, &attributes, watch_processor, (void *)(intptr_t)processor);
    CHECK(pthread_attr_destroy(&attributes) == 0);
    return failed;
}

int main(int argc, char **argv)
{
    cpu_set_t mine;
    if (argc > 1)
        at_least_us = atol(argv[1]) * 1000;
    CHECK(prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && setvbuf(stdout, NULL, _IOLBF, 0) == 0);
    CHECK(sched_getaffinity(0, sizeof mine, &mine) == 0);
    for (int i = 0; i < CPU_SETSIZE; i++) {
        int failed = CPU_ISSET(i, &mine) ? start_watching(i) : 0;
        if (failed != 0) {
            fprintf(stderr, "cannot detect pauses of the machine without real-time priority: %s\n", strerror(failed));
            return CANT_TELL;
        }
    }
    /* Lock the memory, because page faults would also delay the threads. A failure only makes the results less
     * exact. */
    (void)mlockall(MCL_CURRENT | MCL_ONFAULT);
    for (;;)
        (void)pause();
}
