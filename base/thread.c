#include "base/thread.h"

#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"

/* Maximum size of a thread name in the kernel, including its NUL. */
#define NAME_SIZE 16
/* The shortest time slice that the kernel accepts. */
#define TIME_SLICE_NS (100ull * 1000)
#define BACKGROUND_NICE 10

/* The first published version of the kernel's struct sched_attr, which some C libraries do not define. */
struct attributes {
    uint32_t size;
    uint32_t policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t runtime_ns; /* For threads that are not real-time, the length of a time slice. */
    uint64_t deadline_ns, period_ns;
};

int thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg)
{
    sigset_t all, before;
    CHECK(sigfillset(&all) == 0 && pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
    int failed = pthread_create(thread, NULL, run, arg);
    CHECK(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
    return failed;
}

void thread_set_name(const char *name)
{
    char truncated[NAME_SIZE];
    (void)snprintf(truncated, sizeof truncated, "%s", name);
    (void)pthread_setname_np(pthread_self(), truncated); /* The name is only a debugging aid. */
}

void thread_set_short_time_slice(void)
{
#if defined SYS_sched_getattr && defined SYS_sched_setattr
    struct attributes current = {.size = sizeof current};
    if (syscall(SYS_sched_getattr, 0, &current, sizeof current, 0) != 0 || current.policy != SCHED_OTHER)
        return; /* The scheduling policy is unknown or was chosen explicitly, so leave it unchanged. */
    current.runtime_ns = TIME_SLICE_NS;
    (void)syscall(SYS_sched_setattr, 0, &current, 0);
#endif
}

void thread_give_way(void)
{
    (void)setpriority(PRIO_PROCESS, (id_t)gettid(), BACKGROUND_NICE);
}

void thread_let_others(void)
{
    (void)sched_yield();
}
