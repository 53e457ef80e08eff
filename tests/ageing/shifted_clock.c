/* A preloaded library that adds one offset to all clocks of a process. The offset is a count of nanoseconds in the file
 * $LAPSE_CLOCK_OFFSET_FILE, so a test advances the clocks of all its processes at once (clock.py).
 *
 * A sleeping thread notices an advance only when it wakes up, as after a suspension of the machine. libfaketime is no
 * alternative, because it does not work with the allocator whose memory the soak test measures. */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS INT64_C(1000000000)
#define EXPORTED __attribute__((visibility("default")))
/* Declares `next`, the function that this library replaces. */
#define DECLARE_NEXT(name)                                                                                             \
    __typeof__(name) *next;                                                                                            \
    *(void **)&next = dlsym(RTLD_NEXT, #name)

/* Both are NULL until the constructor has run. The allocator reads the clock before that. */
static const _Atomic(int64_t) *offset_ns;
static int (*read_real_clock)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_offset(void)
{
    const char *path = getenv("LAPSE_CLOCK_OFFSET_FILE");
    const int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    void *mapped = mmap(NULL, sizeof *offset_ns, PROT_READ, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED)
        abort();
    (void)close(fd);
    *(void **)&read_real_clock = dlsym(RTLD_NEXT, "clock_gettime");
    offset_ns = mapped;
}

/* Adds the offset if `sign` is 1, and subtracts it if `sign` is -1. The result is never negative. */
static struct timespec shift(const struct timespec *at, int sign)
{
    const int64_t ns = at->tv_sec * SECOND_NS + at->tv_nsec + (offset_ns == NULL ? 0 : sign * *offset_ns);
    return ns < 0 ? (struct timespec){0, 0} : (struct timespec){ns / SECOND_NS, ns % SECOND_NS};
}

EXPORTED int clock_gettime(clockid_t clock, struct timespec *now)
{
    const bool is_cpu_time = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    const int status =
        read_real_clock != NULL ? read_real_clock(clock, now) : (int)syscall(SYS_clock_gettime, clock, now);
    if (status == 0 && !is_cpu_time)
        *now = shift(now, 1);
    return status;
}

EXPORTED int gettimeofday(struct timeval *restrict value, void *restrict zone)
{
    struct timespec now;
    (void)zone, (void)clock_gettime(CLOCK_REALTIME, &now);
    *value = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}

EXPORTED time_t time(time_t *out)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (out != NULL)
        *out = now.tv_sec;
    return now.tv_sec;
}

/* The kernel compares the deadlines of the following functions with the real clocks. */

EXPORTED int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *lock, const struct timespec *at)
{
    const struct timespec real = shift(at, -1);
    DECLARE_NEXT(pthread_cond_timedwait);
    return next(condition, lock, &real);
}

EXPORTED int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *lock, clockid_t clock,
                                    const struct timespec *at)
{
    const struct timespec real = shift(at, -1);
    DECLARE_NEXT(pthread_cond_clockwait);
    return next(condition, lock, clock, &real);
}

EXPORTED int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *at)
{
    const struct timespec real = shift(at, -1);
    DECLARE_NEXT(sem_clockwait);
    return next(semaphore, clock, &real);
}
