/* After a restore, uses an audit export to repeat the revocations and removals made since the backup. It never grants
 * access.
 *
 *   export --> revocations and removals since the backup --> reported --> applied again
 *                                                               '------> other changes: an operator repeats them
 */
#ifndef LAPSE_CLIENT_CLI_RESTORE_REPLAY_H
#define LAPSE_CLIENT_CLI_RESTORE_REPLAY_H

#include "client/cli/cli.h"

/* Reports the changes, using the flags --export and --keys, and applies them if `acts` is set. Prints any error and
 * returns an exit code. With `acts`, it fails if changes remain for the operator, or if the exports do not show all
 * changes, unless --accept-missing-changes is given. It is safe to retry after a failure. */
int restore_replay(struct cli *cli, const struct lapse_cluster_status *status, bool acts);

#endif
