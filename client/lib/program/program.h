/* The keeper's program, and all that comes of it: who starts something and leaves it behind, leaves it to the keeper,
 * which adopts orphans. */
#ifndef LAPSE_CLIENT_LIB_PROGRAM_PROGRAM_H
#define LAPSE_CLIENT_LIB_PROGRAM_PROGRAM_H

#include <signal.h>
#include <stdbool.h>
#include <sys/types.h>

#include "base/result.h"

/* Shells' codes for a program that can't be run, and for one that isn't there. */
enum { PROGRAM_NOT_RUN = 126, PROGRAM_NOT_FOUND = 127 };

/* Whether there is a program of this name, found as shells do. */
bool program_exists(const char *name);

/* This process's environment with `variables` ("NAME=VALUE", ended by NULL), which are borrowed as all of its strings
 * are. To be freed. */
char **program_environment(const char *const *variables);

/* Runs argv[0] in the front's process group, with `variables` added to the environment. One that can't be run says so
 * and ends with a code from above. */
lapse_result program_start(char *const *argv, const char *const *variables, pid_t *pid,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* After SIGCHLD: whether it has ended, and how: its exit code, or 128 and the signal that ended it. */
bool program_has_ended(pid_t pid, int *exit_code);

/* To each process that has come of it and still runs. */
void program_signal_all(int signal);

/* Ends what still runs: first by SIGTERM, after `grace_ms` by SIGKILL. False when something goes on all the same: what
 * has become another user's (sudo) can't be ended from here. */
bool program_end_all(int64_t grace_ms);

/* For the keeper: blocks `signals`. The program begins with those that were blocked before. */
void program_remember_signals(const sigset_t *signals);

#endif
