#include "client/lib/program/program.h"

#include <dirent.h>
#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/clock.h"
#include "client/lib/program/supervisor.h"

#define PATH_SIZE 64
/* How long to wait after SIGKILL. Every process that can be killed has exited by then, even on a busy machine. */
#define KILL_MS 5000

static sigset_t original_mask;
static pid_t front_group;

void program_remember_signals(const sigset_t *signals)
{
    (void)sigprocmask(SIG_BLOCK, signals, &original_mask);
    front_group = getpgrp();
}

/* --- Starting ----------------------------------------------------------------------------------------------------- */

bool program_exists(const char *name)
{
    char path[PATH_MAX];
    const char *at = getenv("PATH");
    if (strchr(name, '/') != NULL)
        return access(name, X_OK) == 0;
    for (at = at == NULL ? "/bin:/usr/bin" : at; at != NULL;
         at = strchr(at, ':') == NULL ? NULL : strchr(at, ':') + 1) {
        int n = snprintf(path, sizeof path, "%.*s/%s", (int)strcspn(at, ":"), at, name);
        if (n < (int)sizeof path && access(path, X_OK) == 0)
            return true;
    }
    return false;
}

char **program_environment(const char *const *variables)
{
    size_t n = 0, size = 1;
    for (char **variable = environ; *variable != NULL; variable++)
        size++;
    for (const char *const *variable = variables; *variable != NULL; variable++)
        size++;
    char **all = mem_calloc(size, sizeof *all);
    for (const char *const *variable = variables; *variable != NULL; variable++)
        all[n++] = (char *)(uintptr_t)*variable;
    const size_t added = n;
    for (char **variable = environ; *variable != NULL; variable++) {
        bool replaced = false;
        for (size_t i = 0; i < added && !replaced; i++) {
            size_t len = strcspn(all[i], "=") + 1;
            replaced = strncmp(all[i], *variable, len) == 0;
        }
        if (!replaced)
            all[n++] = *variable;
    }
    return all;
}

static void write_stderr(const char *text)
{
    (void)!write(STDERR_FILENO, text, strlen(text));
}

/* Changing the user keeps the capabilities of a process that is not root, so they are cleared explicitly. */
static bool switch_user(const struct program_user *user)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    const struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
    return setgroups((size_t)user->n_groups, user->groups) == 0 && setresgid(user->gid, user->gid, user->gid) == 0 &&
           setresuid(user->uid, user->uid, user->uid) == 0 && syscall(SYS_capset, &header, none) == 0;
}

lapse_result program_start(char *const *argv, const char *const *variables, pid_t *pid, struct lapse_error *error)
{
    return program_start_as(NULL, argv, variables, pid, error);
}

lapse_result program_start_as(const struct program_user *user, char *const *argv, const char *const *variables,
                              pid_t *pid, struct lapse_error *error)
{
    /* Allocate before the fork, because another thread may hold the allocator's lock at that moment. */
    char **environment = program_environment(variables);
    const char *home = getenv("HOME");
    pid_t supervisor = getpid(), child = fork();
    if (child == 0) {
        /* Only async-signal-safe functions may be called between fork and exec. */
        (void)setpgid(0, front_group);
        if (user != NULL && !switch_user(user)) {
            write_stderr("lapse: cannot change to the program's user\n");
            _exit(PROGRAM_NOT_RUN);
        }
        if (user != NULL && access(".", X_OK) != 0 && (home == NULL || chdir(home) != 0))
            (void)!chdir("/");
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* A change of the user would reset it. */
        if (getppid() != supervisor)
            _exit(PROGRAM_NOT_RUN);
        signal(SIGPIPE, SIG_DFL);
        signal(SIGTTOU, SIG_DFL);
        (void)sigprocmask(SIG_SETMASK, &original_mask, NULL);
        execvpe(argv[0], argv, environment);
        int cause = errno;
        write_stderr("lapse: cannot run ");
        write_stderr(argv[0]);
        write_stderr(": ");
        write_stderr(strerrordesc_np(cause));
        write_stderr("\n");
        _exit(cause == ENOENT ? PROGRAM_NOT_FOUND : PROGRAM_NOT_RUN);
    }
    free(environment);
    if (child < 0)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot start a process: %s", strerror(errno));
    *pid = child;
    return lapse_ok();
}

/* --- Terminating -------------------------------------------------------------------------------------------------- */

bool program_has_exited(pid_t pid, int *exit_code)
{
    int status;
    bool ended = false;
    for (pid_t child = waitpid(-1, &status, WNOHANG); child > 0; child = waitpid(-1, &status, WNOHANG))
        if (child == pid) {
            *exit_code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
            ended = true;
        }
    return ended;
}

static void signal_descendants(pid_t pid, int signal)
{
    char path[PATH_SIZE];
    (void)snprintf(path, sizeof path, "/proc/%d/task", pid);
    DIR *threads = opendir(path);
    for (struct dirent *thread = threads == NULL ? NULL : readdir(threads); thread != NULL; thread = readdir(threads)) {
        if (thread->d_name[0] == '.')
            continue;
        (void)snprintf(path, sizeof path, "/proc/%d/task/%.16s/children", pid, thread->d_name);
        /* Signal the children of this thread, and their descendants. */
        int child;
        FILE *file = fopen(path, "re");
        while (file != NULL && fscanf(file, "%d", &child) == 1) {
            signal_descendants(child, signal);
            (void)kill(child, signal);
        }
        if (file != NULL)
            (void)fclose(file);
    }
    if (threads != NULL)
        (void)closedir(threads);
}

void program_signal_all(int signal)
{
    signal_descendants(getpid(), signal);
}

/* Reaps the children that have exited, and returns whether any child is still running. */
static bool has_children(void)
{
    int ignored;
    (void)program_has_exited(0, &ignored);
    return waitpid(-1, NULL, WNOHANG) == 0;
}

bool program_terminate_all(int64_t grace_ms)
{
    const int64_t until_ms = clock_boot_ms() + grace_ms;
    if (!has_children())
        return true;
    program_signal_all(SIGTERM);
    program_signal_all(SIGCONT);
    while (has_children() && clock_boot_ms() < until_ms)
        (void)supervisor_wait(until_ms - clock_boot_ms());
    /* The supervisor adopts the children of each killed process, so repeat until none remains. */
    while (has_children() && clock_boot_ms() < until_ms + KILL_MS) {
        program_signal_all(SIGKILL);
        (void)supervisor_wait(10);
    }
    return !has_children();
}
