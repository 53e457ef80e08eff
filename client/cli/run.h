/* Runs a program, or waits, for as long as access lasts. `lapse run` and `lapse connect` call these functions in the
 * supervisor process, and release the access when they return. */
#ifndef LAPSE_CLIENT_CLI_RUN_H
#define LAPSE_CLIENT_CLI_RUN_H

#include "client/cli/access.h"

/* Runs a program with LAPSE_GRANT in its environment, and terminates it when access ends. Returns its exit code after
 * all its processes have exited, or CLI_NOT_ENDED if a process of another user is still running. */
int run_program(struct cli_access *access, char *const *argv);

/* Waits for a signal (CLI_OK) or for the end of access (CLI_CONFLICT). */
int run_nothing(struct cli_access *access);

#endif
