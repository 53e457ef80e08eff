/* Tests with deliberate faults. test_runner.py runs them one at a time and expects each to fail the run. */
#include <limits.h>
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/unit/unit.h"

static void fail_expectation(void)
{
    expect_eq(1 + 1, 3, "planted %s", "failure");
}

static void *fail_in_thread(void *unused)
{
    fail_expectation();
    return unused;
}

static void *leak_memory(void *unused)
{
    void *volatile block = malloc(100);
    expect_not_null(block);
    block = NULL;
    return unused;
}

static void run_in_thread(void *(*function)(void *))
{
    pthread_t thread;
    expect_eq(pthread_create(&thread, NULL, function, NULL), 0);
    expect_eq(pthread_join(thread, NULL), 0);
}

static void exit_successfully(void)
{
    exit(EXIT_SUCCESS);
}

static void hang(void)
{
    for (;;)
        (void)pause();
}

Test(control, passes)
{
    expect_eq(1 + 1, 2);
}

Test(control, skips)
{
    unit_skip("planted %s", "skip");
}

Test(expectation, in_body)
{
    fail_expectation();
}

Test(expectation, in_init, .init = fail_expectation)
{
}

Test(expectation, in_fini, .fini = fail_expectation)
{
}

Test(expectation, in_thread)
{
    run_in_thread(fail_in_thread);
}

Test(expectation, in_child)
{
    pid_t child = fork();
    if (child == 0)
        fail_expectation();
    expect_eq(waitpid(child, NULL, 0), child);
}

Test(values, of_signed_integers)
{
    int calls = -3;
    expect_gt(++calls, ++calls);
}

Test(values, of_unsigned_integers)
{
    expect_leq(UINT64_MAX, 42);
}

Test(values, of_fractions)
{
    expect_geq(0.5, 1);
}

Test(values, of_pointers)
{
    expect_eq((const char *)16, NULL);
}

Test(values, of_arrays)
{
    expect_arr_eq("abc", "abd", 3);
}

Test(exits, in_body)
{
    exit_successfully();
}

Test(exits, without_handlers)
{
    _exit(EXIT_SUCCESS);
}

Test(exits, in_init, .init = exit_successfully)
{
}

Test(exits, in_fini, .fini = exit_successfully)
{
}

Test(exits, not_at_all, .exit_code = 3)
{
}

Test(hangs, with_default_timeout)
{
    hang();
}

Test(hangs, with_own_timeout, .timeout = 0.5)
{
    hang();
}

/* The thread's stack, which may hold a stale copy of the pointer, is gone when the leak check runs. */
Test(sanitizer, leak)
{
    run_in_thread(leak_memory);
}

Test(sanitizer, undefined_behaviour)
{
    volatile int number = INT_MAX;
    number = number + 1;
}
