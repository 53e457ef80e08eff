#include "client/integrations/mcp/server_supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/escaped_output.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/server_records.h"
#include "client/lib/program/supervisor.h"
#include "client/lib/program/program.h"

#define POLL_MS 500

struct job {
    char *const *command;
    struct server_supervisor_page *page;
};

static void terminate_server(const struct job *job, int64_t grace_ms)
{
    job->page->all_dead = program_terminate_all(grace_ms);
    if (job->page->all_dead)
        server_record_clear(SERVER_SUPERVISOR_RECORD_FD);
}

static int supervise_server(void *arg)
{
    const struct job *job = arg;
    struct lapse_error error;
    pid_t pid = 0;
    int code = PROGRAM_NOT_RUN;
    job->page->supervisor = getpid();
    bool runs =
        lapse_is_ok(server_record_fill(SERVER_SUPERVISOR_RECORD_FD, job->page->init_lock)
                        ? program_start_as(job->page->has_user ? &job->page->user : NULL, job->command,
                                           (const char *const[]){NULL}, &pid, &error)
                        : lapse_fail(&error, LAPSE_UNAVAILABLE,
                                     "cannot write the server's record in point.state-directory: %s", strerror(errno)));
    if (!runs)
        output_escaped(stderr, "lapse: %s\n", error.message);
    while (runs) {
        const int signal = supervisor_wait(POLL_MS).signal;
        const int64_t until_ms = job->page->until_ms;
        runs = !program_has_exited(pid, &code) && (signal == 0 || signal == SIGCHLD) &&
               (until_ms == 0 || clock_boot_ms() < until_ms);
    }
    terminate_server(job, LIMIT_MCP_TERM_MS);
    return code;
}

static void on_supervisor_killed(void *arg)
{
    terminate_server(arg, 0);
}

/* Makes the kernel kill the server if both supervisor processes are killed at once. Only the supervisors hold this
 * pipe. When its first end is closed, the kernel sends SIGKILL to the owner of the other end, which is the process
 * group that COMMAND will join. */
static bool kill_group_at_exit(void)
{
    int ends[2];
    bool armed = pipe2(ends, O_CLOEXEC) == 0;
    for (size_t i = 0; i < 2 && armed; i++)
        armed = fcntl(ends[i], F_SETOWN, -getpid()) == 0 && fcntl(ends[i], F_SETSIG, SIGKILL) == 0 &&
                fcntl(ends[i], F_SETFL, O_ASYNC) == 0;
    return armed;
}

int server_supervisor_main(char *const *command)
{
    const struct job job = {
        command, mmap(NULL, sizeof *job.page, PROT_READ | PROT_WRITE, MAP_SHARED, SERVER_SUPERVISOR_PAGE_FD, 0)};
    if (job.page == MAP_FAILED || command[0] == NULL || fcntl(SERVER_SUPERVISOR_RECORD_FD, F_SETFD, FD_CLOEXEC) != 0) {
        fputs("lapse: this internal supervisor command can only be started by `lapse mcp`\n", stderr);
        return EXIT_FAILURE;
    }
    (void)close(SERVER_SUPERVISOR_PAGE_FD);
    (void)close_range(SERVER_SUPERVISOR_RECORD_FD + 1, ~0u, 0);
    (void)prctl(PR_SET_NAME, SERVER_SUPERVISOR_NAME);
    /* The server may run as the same user, and must not write to the page that is shared with the gateway. */
    (void)prctl(PR_SET_DUMPABLE, 0);
    (void)prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() != job.page->gateway)
        return EXIT_FAILURE;
    if (!kill_group_at_exit()) {
        perror("lapse: cannot ensure that the MCP server exits with its supervisor");
        return EXIT_FAILURE;
    }
    job.page->all_dead = false;
    return supervisor_run(&(struct supervisor_job){supervise_server, on_supervisor_killed, sizeof job}, &job);
}
