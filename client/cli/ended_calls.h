/* The calls that a revocation or a lock has cut short, each with its verdict. They come from the audit records. */
#ifndef LAPSE_CLIENT_CLI_ENDED_CALLS_H
#define LAPSE_CLIENT_CLI_ENDED_CALLS_H

#include "client/cli/cli.h"
#include "client/rpc.h"

/* GRANT-ID or REVISION, as `lapse barrier` takes them. Borrows `text`. */
struct lapse_get_barrier_args cli_barrier_named(const char *text);

/* Prints them as --output asks; `always` false: nothing at all if there is none. Returns the exit code of the
 * barrier's outcome. */
int cli_print_ended_calls(struct cli *cli, const struct lapse_get_barrier_args *which, bool always);

#endif
