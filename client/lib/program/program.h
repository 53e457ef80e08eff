/* Starts and terminates the supervised program and all its descendants. The supervisor (supervisor.h) adopts orphans,
 * so background processes remain its descendants. */
#ifndef LAPSE_CLIENT_LIB_PROGRAM_PROGRAM_H
#define LAPSE_CLIENT_LIB_PROGRAM_PROGRAM_H

#include <signal.h>
#include <stdbool.h>
#include <sys/types.h>

#include "base/result.h"

/* The shell's exit codes for a program that cannot be executed, and for one that does not exist. */
enum { PROGRAM_NOT_RUN = 126, PROGRAM_NOT_FOUND = 127 };

/* Returns whether an executable with this name exists. It searches PATH like a shell. */
bool program_exists(const char *name);

/* Returns this process's environment with `variables` ("NAME=VALUE", terminated by NULL) added or replaced. The caller
 * frees the array. The strings are borrowed. */
char **program_environment(const char *const *variables);

/* Starts argv[0] in the process group of the process that the user started, with `variables` added to the environment.
 * If it cannot be executed, the child prints an error and exits with PROGRAM_NOT_RUN or PROGRAM_NOT_FOUND. */
lapse_result program_start(char *const *argv, const char *const *variables, pid_t *pid,
                           struct lapse_error *error) LAPSE_MUST_USE;

#define PROGRAM_GROUPS_MAX 256

struct program_user {
    uid_t uid;
    gid_t gid, groups[PROGRAM_GROUPS_MAX];
    int n_groups;
};

/* Works like program_start, but the program runs as `user` and without capabilities, unless `user` is NULL. If
 * that user cannot enter the working directory, the program starts in this process's HOME, or else in "/". */
lapse_result program_start_as(const struct program_user *user, char *const *argv, const char *const *variables,
                              pid_t *pid, struct lapse_error *error) LAPSE_MUST_USE;

/* Reaps all children that have exited; call it after SIGCHLD. Returns true if `pid` is among them, and sets
 * `*exit_code` to its exit code, or to 128 plus the signal that terminated it. */
bool program_has_exited(pid_t pid, int *exit_code);

/* Sends `signal` to all descendants of this process. */
void program_signal_all(int signal);

/* Terminates all descendants with SIGTERM, and after `grace_ms` with SIGKILL. Returns false if a process survives, for
 * example because it runs as another user (sudo). */
bool program_terminate_all(int64_t grace_ms);

/* Blocks `signals` for the supervisor. It saves the previous signal mask and the process group, with which the program
 * starts. */
void program_remember_signals(const sigset_t *signals);

#endif
