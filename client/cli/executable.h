/* Commands that have their own executables.
 *
 *   lapse proxy --config FILE --execv, same arguments--> lapse-proxy, in the directory of lapse
 *
 * Loading the libraries of databases and HTTP servers takes longer than a revocation. So `lapse` links none of them,
 * and each executable links only those that it uses. `lapse` keeps the flags and the help of these commands. The main.c
 * of an executable defines a `cli_commands` that lists only its own command, and parses the arguments again. */
#ifndef LAPSE_CLIENT_CLI_EXECUTABLE_H
#define LAPSE_CLIENT_CLI_EXECUTABLE_H

#include <limits.h>

#include "client/cli/cli.h"

/* Writes the path of the executable `name` in the directory of the running program. PATH is never searched, because it
 * could lead to another version. */
void cli_executable_path(const char *name, char path[PATH_MAX]);
/* Replaces the process with the executable of `command`. On failure, prints an error and returns an exit code. */
int cli_execute_command(const struct cli_command *command, char *const *argv);
/* Prints how to install the executable of `command`, if it has its own and that file is missing. */
void cli_print_missing_executable(FILE *out, const struct cli_command *command);
/* The main function of an executable, which accepts both `lapse proxy ARGUMENTS` and `lapse-proxy ARGUMENTS`.
 * `lapse-proxy --version` prints the version. Returns the exit code. */
int cli_executable_main(int argc, char **argv, int (*run)(struct cli *cli));

#endif
