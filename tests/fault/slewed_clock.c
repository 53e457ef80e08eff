/* A preloaded library that changes the rate of a process's clocks by the fraction $SLEW, such as -0.083, from its
 * start. Like a time service, it leaves CLOCK_MONOTONIC_RAW and the CPU's counter unchanged. libfaketime changes that
 * clock too, and adjtimex would affect the whole machine. */
#include <dlfcn.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS INT64_C(1000000000)

/* It is NULL until the constructor has run. The allocator reads the clock before that. */
static int (*read_real_clock)(clockid_t, struct timespec *);
static int64_t start_ns[CLOCK_BOOTTIME + 1];
static double slew;

static int64_t read_ns(clockid_t clock)
{
    struct timespec now;
    if (read_real_clock(clock, &now) != 0)
        abort();
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

__attribute__((constructor)) static void start_slew(void)
{
    const char *text = getenv("SLEW");
    if (text == NULL)
        abort();
    slew = strtod(text, NULL);
    *(void **)&read_real_clock = dlsym(RTLD_NEXT, "clock_gettime");
    for (clockid_t clock = 0; clock <= CLOCK_BOOTTIME; clock++)
        start_ns[clock] = read_ns(clock);
}

__attribute__((visibility("default"))) int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (read_real_clock == NULL)
        return (int)syscall(SYS_clock_gettime, clock, now);
    if (clock != CLOCK_BOOTTIME && clock != CLOCK_MONOTONIC && clock != CLOCK_REALTIME)
        return read_real_clock(clock, now);
    const int64_t real_ns = read_ns(clock), ns = real_ns + (int64_t)((double)(real_ns - start_ns[clock]) * slew);
    *now = (struct timespec){ns / SECOND_NS, ns % SECOND_NS};
    return 0;
}
