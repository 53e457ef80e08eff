#include "client/cli/run.h"

#include <signal.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/escaped_output.h"
#include "base/log_queue.h"
#include "client/lib/program/supervisor.h"
#include "client/lib/program/program.h"

#define POLL_INTERVAL_MS 2000
#define WARN_US (60ll * 1000 * 1000)
/* Time for the program to clean up after SIGTERM. */
#define GRACE_MS 10000

struct run {
    struct cli_access *access;
    pid_t program;
    bool warned;
    int64_t kill_us; /* Time at which the program is killed; 0 if it has not been sent SIGTERM. */
};

/* --- Access ------------------------------------------------------------------------------------------------------- */

/* Returns false if access has ended. Prints a warning one minute before the access expires. */
static bool monitor_access(struct run *run)
{
    if (!access_holds(run->access))
        return false;
    bool soon = run->access->until_us - clock_boot_us() <= WARN_US;
    if (soon && !run->warned) {
        char end[DURATION_END_SIZE];
        duration_format_end((run->access->until_us - clock_boot_us()) / 1000, end);
        access_interrupt();
        output_escaped(
            stderr,
            "lapse: access expires within a minute, at %s; to request more time: lapse extend %s --reason WHY\n", end,
            run->access->grant_id);
    }
    run->warned = soon;
    return true;
}

/* Returns the time until the next check, the expiry of access, or the end of the program's grace period. */
static int64_t pause_ms(const struct run *run)
{
    const int64_t now_us = clock_boot_us(), next_us = now_us + POLL_INTERVAL_MS * 1000ll;
    int64_t due_us = run->kill_us != 0 ? run->kill_us : run->access->until_us;
    if (due_us > next_us)
        due_us = next_us;
    return due_us <= now_us ? 1 : (due_us - now_us) / 1000 + 1;
}

static struct run run_of(struct cli_access *access)
{
    /* Do not warn if less than a minute was requested. */
    return (struct run){.access = access, .warned = access->until_us - clock_boot_us() <= WARN_US};
}

/* --- Running a program -------------------------------------------------------------------------------------------- */

static void terminate_program(struct run *run)
{
    if (run->kill_us != 0)
        return;
    program_signal_all(SIGTERM);
    program_signal_all(SIGCONT);
    run->kill_us = clock_boot_us() + GRACE_MS * 1000ll;
}

/* Forwards a signal, unless the terminal has already sent it to the program. SIGTERM and SIGHUP terminate the program
 * with a grace period. */
static void forward_signal(struct run *run, const struct supervisor_event *event)
{
    if (event->signal == SIGCHLD || event->by_key)
        return;
    if (event->signal == SIGTERM || event->signal == SIGHUP)
        terminate_program(run);
    else
        (void)kill(run->program, event->signal);
}

/* Terminates the program if access has ended. Returns false when its grace period has expired. */
static bool supervise_program(struct run *run)
{
    if (run->kill_us != 0)
        return clock_boot_us() < run->kill_us;
    if (!monitor_access(run))
        terminate_program(run);
    return true;
}

static int wait_for_program(struct run *run)
{
    int exit_code = 128 + SIGKILL;
    bool has_time = true;
    while (has_time && !program_has_exited(run->program, &exit_code)) {
        struct supervisor_event event = supervisor_wait(pause_ms(run));
        if (event.signal != 0)
            forward_signal(run, &event);
        if (event.signal != SIGCHLD)
            has_time = supervise_program(run);
    }
    return exit_code;
}

int run_program(struct cli_access *access, char *const *argv)
{
    char grant[sizeof access->grant_id + 16];
    struct run run = run_of(access);
    struct lapse_error error;
    (void)snprintf(grant, sizeof grant, "LAPSE_GRANT=%s", access->grant_id);
    if (!lapse_is_ok(program_start(argv, (const char *[]){grant, NULL}, &run.program, &error)))
        return cli_fail(&error);
    log_queue_start(); /* A blocked warning must not prevent the termination of the program. */
    int exit_code = wait_for_program(&run);
    /* The program may have failed because access has ended, which a proxy detects first. */
    if (exit_code != 0 && run.kill_us == 0)
        (void)access_holds(access);
    /* Processes that ignored SIGTERM are killed. */
    if (program_terminate_all(exit_code == 128 + SIGKILL ? 0 : GRACE_MS))
        return exit_code;
    fprintf(stderr, "lapse: cannot terminate a process that runs as another user; it is still running\n");
    return CLI_NOT_ENDED;
}

/* --- Waiting without a program ------------------------------------------------------------------------------------ */

int run_nothing(struct cli_access *access)
{
    struct run run = run_of(access);
    for (;;) {
        struct supervisor_event event = supervisor_wait(pause_ms(&run));
        if (event.signal != 0 && event.signal != SIGCHLD)
            return CLI_OK;
        if (!monitor_access(&run))
            return CLI_CONFLICT;
    }
}
