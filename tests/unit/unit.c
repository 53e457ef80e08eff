/* The main function of every unit test program: Criterion's runner (see --help), with stricter rules for success.
 *
 * Criterion 2.4 on its own reports success for a test that leaks memory or calls exit(0), and for a filter that
 * matches nothing. It also has no default timeout. runner/test_runner.py checks each rule that this file adds.
 *
 * If the first argument is --file=PATH, only the tests of that source file run. PATH is relative to the source root.
 *
 * Exit code: 0 if all selected tests passed, 77 if some were skipped and the others passed, 1 otherwise. */

#include <criterion/hooks.h>
#include <criterion/internal/ordered-set.h>
#include <criterion/options.h>
#include <criterion/stats.h>
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/unit/unit.h"

#define DEFAULT_TIMEOUT_S 600
#define LONG_TIMEOUT_S 1800 /* With LAPSE_LONG, tests run more rounds and with more sanitizer checks. */
#define EXIT_SKIPPED 77
#define FILE_OPTION "--file="

/* --- In the process of a test ------------------------------------------------------------------------------------- */

static pid_t test_pid;
static atomic_bool *has_failed; /* Shared with the children that the test forks. */

/* The leak check runs after Criterion has recorded the result. At that point Criterion ignores the exit code, but not a
 * signal. These defaults apply however the program is started. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "abort_on_error=1";
}

const char *__ubsan_default_options(void);
const char *__ubsan_default_options(void)
{
    return "halt_on_error=1:abort_on_error=1:print_stacktrace=1";
}

__attribute__((constructor)) static void share_failure_flag(void)
{
    test_pid = getpid();
    has_failed = mmap(NULL, sizeof *has_failed, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (has_failed == MAP_FAILED)
        abort();
}

__attribute__((destructor)) static void abort_if_failed(void)
{
    if (getpid() == test_pid && atomic_load(has_failed))
        abort();
}

void unit_failed(const char *file, int line, const char *what, const char *format, ...)
{
    char detail[4096], message[8192];
    va_list arguments;
    atomic_store(has_failed, true);
    va_start(arguments, format);
    (void)vsnprintf(detail, sizeof detail, format, arguments);
    va_end(arguments);
    (void)snprintf(message, sizeof message, "%s%s%s", what, detail[1] != '\0' ? ":" : "", detail);
    /* A forked child has no connection to the runner. */
    if (getpid() == test_pid)
        criterion_send_assert(&(struct criterion_assert_stats){.message = message, .file = file, .line = line});
    else
        fprintf(stderr, "%s:%d: expectation failed in a child process: %s\n", file, line, message);
    /* criterion_abort_test() calls longjmp(), which is valid only in the main thread. */
    _exit(EXIT_FAILURE);
}

bool unit_same_text(const char *a, const char *b)
{
    if (a != NULL && b != NULL && strcmp(a, b) == 0)
        return true;
    fprintf(stderr, "  \"%s\"\n  \"%s\"\n", a != NULL ? a : "(null)", b != NULL ? b : "(null)");
    return false;
}

bool unit_same_bytes(const void *a, const void *b, size_t size)
{
    const uint8_t *left = a, *right = b;
    if (memcmp(a, b, size) == 0)
        return true;
    size_t i = 0;
    while (left[i] == right[i])
        i++;
    fprintf(stderr, "  offset %zu of %zu bytes differs (left: 0x%02x, right: 0x%02x)\n", i, size, left[i], right[i]);
    return false;
}

const char *unit_describe_comparison(const char *comparison, const char *conversion, ...)
{
    static _Thread_local char description[2048];
    char format[64], values[128];
    va_list arguments;
    (void)snprintf(format, sizeof format, "left: %s, right: %s", conversion, conversion);
    va_start(arguments, conversion);
    (void)vsnprintf(values, sizeof values, format, arguments);
    va_end(arguments);
    (void)snprintf(description, sizeof description, "%.1900s (%s)", comparison, values);
    return description;
}

/* --- In the runner ------------------------------------------------------------------------------------------------ */

static size_t n_run, n_torn_down, n_skipped, n_exited_early;

/* Criterion does not call this hook for tests that the filter excludes. */
ReportHook(POST_TEST)(struct criterion_test_stats *stats)
{
    const struct criterion_test *test = stats->test;
    n_run++;
    if (stats->test_status == CR_STATUS_SKIPPED) {
        n_skipped++;
        fprintf(stderr, "skipped: %s/%s: %s\n", test->category, test->name, stats->message ? stats->message : "");
    }
    /* Criterion measures the duration only of a test whose body returns. */
    bool expects_exit = test->data->exit_code != 0 || test->data->signal != 0;
    if (stats->test_status == CR_STATUS_PASSED && stats->elapsed_time == 0 && !expects_exit) {
        n_exited_early++;
        fprintf(stderr, "%s/%s exited before the end of its body\n", test->category, test->name);
    }
}

/* Criterion does not call this hook if a .fini function exits, and still counts that test as passed. */
ReportHook(POST_FINI)(struct criterion_test_stats *stats)
{
    (void)stats;
    n_torn_down++;
}

/* Sets a timeout for each test that declares none, because Criterion's --timeout only shortens declared timeouts. */
static void set_default_timeouts(struct criterion_test_set *tests)
{
    FOREACH_SET (struct criterion_suite_set *suite, tests->suites) {
        if (suite->tests == NULL || (suite->suite.data != NULL && suite->suite.data->timeout > 0))
            continue;
        FOREACH_SET (struct criterion_test *test, suite->tests) {
            if (test->data->timeout == 0)
                test->data->timeout = getenv("LAPSE_LONG") != NULL ? LONG_TIMEOUT_S : DEFAULT_TIMEOUT_S;
        }
    }
}

/* Disables the tests of all source files except `path`. Returns false if a test is in a file that Meson never
 * selects. */
static bool select_file(struct criterion_test_set *tests, const char *path)
{
    FOREACH_SET (struct criterion_suite_set *suite, tests->suites) {
        if (suite->tests == NULL)
            continue;
        FOREACH_SET (struct criterion_test *test, suite->tests) {
            const char *file = test->data->file_;
            if (fnmatch("test_*.c", basename(file), 0) != 0) {
                fprintf(stderr, "the tests in %s would never run; move them to a file named test_*.c\n", file);
                return false;
            }
            if (strstr(file, path) == NULL)
                test->data->disabled = true;
        }
    }
    return true;
}

static int run_tests(struct criterion_test_set *tests, const char *path)
{
    if (path != NULL && !select_file(tests, path))
        return EXIT_FAILURE;
    /* Tests run one at a time. Meson runs the test files in parallel instead. */
    if (criterion_options.jobs > 1) {
        fputs("cannot run tests in parallel, because Criterion 2.4 then loses timeouts; omit --jobs\n", stderr);
        return EXIT_FAILURE;
    }
    criterion_options.jobs = 1;
    set_default_timeouts(tests);
    if (!criterion_run_all_tests(tests) || n_exited_early > 0 || n_torn_down != n_run) {
        fputs("FAILED: see the failures, crashes and warnings above\n", stderr);
        if (unit_seed != NULL)
            fprintf(stderr, "replay: LAPSE_SEED=%" PRIu64 " %s%s%s\n", unit_seed(), program_invocation_name,
                    path != NULL ? " " FILE_OPTION : "", path != NULL ? path : "");
        return EXIT_FAILURE;
    }
    if (n_run == 0) {
        fputs("no test matches the filter; --list shows the tests, and a filter has the form 'SUITE/NAME'\n", stderr);
        return EXIT_FAILURE;
    }
    return n_skipped > 0 ? EXIT_SKIPPED : EXIT_SUCCESS;
}

int main(int argc, char **argv)
{
    struct criterion_test_set *tests = criterion_initialize();
    const char *path = NULL;
    if (argc > 1 && strncmp(argv[1], FILE_OPTION, strlen(FILE_OPTION)) == 0) {
        path = argv[1] + strlen(FILE_OPTION);
        argv[1] = argv[0];
        argv++;
        argc--;
    }
    int status = criterion_handle_args(argc, argv, true) ? run_tests(tests, path) : EXIT_SUCCESS;
    criterion_finalize(tests);
    return status;
}
