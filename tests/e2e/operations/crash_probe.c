/* Usage: crash-probe SCENARIO [thread | fork]
 *
 * Crashes in the given way for test_crash.py, optionally in a thread that blocks all signals or in a child process. */
#include <link.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crash.h"
#include "base/thread.h"

static const char *scenario;
static int *volatile null_pointer;
static void (*volatile invalid_function)(void);
static pthread_barrier_t barrier;

static bool is_scenario(const char *name)
{
    return strcmp(scenario, name) == 0;
}

static void write_to_null(void)
{
    *null_pointer = 1;
}

static int overflow_stack(void)
{
    return null_pointer != NULL ? 0 : overflow_stack() + 1;
}

static void overwrite_return_address(void)
{
    ((void **)__builtin_frame_address(0))[1] = mem_calloc(1, 64); /* The unwinder reads from this address. */
    write_to_null();
}

static void *abort_during_report(void *arg)
{
    (void)pthread_barrier_wait(&barrier);
    (void)raise(SIGABRT);
    return arg;
}

static ssize_t block_forever(void *cookie, const char *data, size_t len)
{
    (void)pthread_barrier_wait(&barrier);
    return pause();
}

/* Blocks with three locks: dl_iterate_phdr holds the loader's, and malloc_stats those of malloc and stderr. */
static int block_in_malloc(struct dl_phdr_info *file, size_t size, void *arg)
{
    stderr = fopencookie(NULL, "w", (cookie_io_functions_t){.write = block_forever});
    setbuf(stderr, NULL);
    malloc_stats();
    return 1;
}

static void *hold_locks(void *arg)
{
    (void)dl_iterate_phdr(block_in_malloc, NULL);
    return arg;
}

/* Overrides libc's function, to inject a fault into the first write of the report. */
ssize_t write(int fd, const void *data, size_t len)
{
    static int n_calls;
    sigset_t all;
    sigfillset(&all);
    if (n_calls++ == 0) {
        if (is_scenario("nested"))
            __builtin_trap();
        if (is_scenario("uninterruptible"))
            (void)sigsuspend(&all);
        if (is_scenario("two-threads")) {
            (void)pthread_barrier_wait(&barrier);
            (void)usleep(20 * 1000);
        }
    }
    return syscall(SYS_write, fd, data, len);
}

static void *run_scenario(void *arg)
{
    pthread_t thread;
    if (is_scenario("two-threads"))
        CHECK(thread_start(&thread, abort_during_report, NULL) == 0);
    if (is_scenario("locks")) {
        CHECK(thread_start(&thread, hold_locks, NULL) == 0);
        (void)pthread_barrier_wait(&barrier);
    }
    CHECK(!is_scenario("check") && !is_scenario("locks"));
    if (is_scenario("out-of-memory"))
        return mem_alloc(SIZE_MAX / 2);
    if (is_scenario("overflow"))
        (void)overflow_stack();
    if (is_scenario("overwritten"))
        overwrite_return_address();
    if (is_scenario("heap-call"))
        invalid_function = (void (*)(void))mem_calloc(1, 64);
    if (is_scenario("null-call") || is_scenario("heap-call"))
        invalid_function();
    write_to_null();
    return arg;
}

int main(int argc, char **argv)
{
    pthread_t thread;
    crash_install_handler("crash-probe", "1.2.3");
    scenario = argv[1];
    CHECK(pthread_barrier_init(&barrier, NULL, 2) == 0);
    if (argc > 2 && strcmp(argv[2], "thread") == 0)
        return thread_start(&thread, run_scenario, NULL) || pthread_join(thread, NULL);
    if (argc > 2 && fork() > 0) {
        int status;
        return wait(&status) > 0 ? WTERMSIG(status) : 0;
    }
    return run_scenario(NULL) != NULL;
}
