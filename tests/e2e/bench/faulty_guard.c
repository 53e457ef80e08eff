/* A guard library that confirms each termination without calling the application, so the sessions stay open.
 * test_bench_report.py passes it to lapse-bench, which finds all other functions in the real liblapse. */
#include <dlfcn.h>

#include "client/lib/include/lapse_guard.h"

/* This reference makes the linker record liblapse as a dependency. */
const char *(*const faulty_guard_dependency)(void) = lapse_version;

static void confirm_without_terminating(void *arg, struct lapse_guard_session *session,
                                        const struct lapse_guard_termination *termination)
{
    __typeof__(lapse_guard_session_close) *close_session = dlsym(RTLD_NEXT, "lapse_guard_session_close");
    (void)arg, (void)termination;
    close_session(session, NULL);
}

lapse_result lapse_guard_open(const struct lapse_guard_options *options, const struct lapse_guard_callbacks *callbacks,
                              void *arg, struct lapse_guard **guard, struct lapse_error *error)
{
    static const struct lapse_guard_callbacks faulty = {.on_terminate_session = confirm_without_terminating};
    __typeof__(lapse_guard_open) *open_guard = dlsym(RTLD_NEXT, "lapse_guard_open");
    (void)callbacks;
    return open_guard(options, &faulty, arg, guard, error);
}

/* The application still holds the handles that confirm_without_terminating has released. */
void lapse_guard_session_close(struct lapse_guard_session *session, const struct lapse_guard_session_result *result)
{
    (void)session, (void)result;
}
