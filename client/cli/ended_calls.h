/* Lists the tool calls that a revocation or a lock has interrupted, with their outcomes, from the audit records. */
#ifndef LAPSE_CLIENT_CLI_ENDED_CALLS_H
#define LAPSE_CLIENT_CLI_ENDED_CALLS_H

#include "client/cli/cli.h"
#include "client/rpc.h"

/* Maximum time after the completion of a barrier for which a command waits for the reports of terminated sessions and
 * tool calls. An enforcement point confirms the revocation before it sends them, and possibly through another node. */
#define REPORT_DELAY_MS 5000
#define REPORT_POLL_INTERVAL_US 50000

/* Parses GRANT-ID or REVISION, as `lapse barrier` accepts them. The result borrows `text`. */
struct lapse_get_barrier_args cli_barrier_named(const char *text);

/* Prints the tool calls in the --output format. If there are none, it prints nothing unless `always` is set. Returns
 * the exit code for the barrier's outcome. */
int cli_print_ended_calls(struct cli *cli, const struct lapse_get_barrier_args *which, bool always);

#endif
