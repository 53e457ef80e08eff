/* The --check, --check-config and --example flags, which lapse-agent and lapse-proxy share. */
#ifndef LAPSE_CLIENT_CLI_POINT_CHECK_H
#define LAPSE_CLIENT_CLI_POINT_CHECK_H

#include "client/cli/cli.h"

#define CHECK_SETTINGS_OK "the configuration is valid"
#define CHECK_SERVERS_OK "the configuration is valid, and the servers are ready"

/* Prints one finding of a check. `arg` is the `struct cli`. */
void check_print_fault(void *arg, const char *where, const char *fault);
/* Prints `success` if there was no fault, and returns the exit code. A fault is a result, so no error message is
 * printed. */
int check_finish(const struct cli *cli, uint32_t n_faults, const char *success);
/* Returns whether the command has to read the file of --config. Otherwise it prints `example` or a usage error, and
 * sets `*code`. */
bool check_has_file(const struct cli *cli, const char *example, int *code);

#endif
