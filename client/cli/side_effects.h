/* Waits for the revocations that a change causes as a side effect, so that its command has the exit codes of `lapse
 * revoke`. Removing an account terminates its logins. After the removal of a role, group or eligibility, the cluster
 * revokes the dependent grants in the background. */
#ifndef LAPSE_CLIENT_CLI_SIDE_EFFECTS_H
#define LAPSE_CLIENT_CLI_SIDE_EFFECTS_H

#include "client/cli/cli.h"
#include "client/rpc.h"

/* The committed changes of one command. A zeroed struct has none. */
struct side_effects {
    uint64_t revision; /* The revision of the first change. */
    uint64_t *barriers;
    size_t n_barriers;
};

/* Adds a change, and releases `done`. */
void side_effects_add(struct side_effects *effects, struct lapse_change *done);
/* Waits for the barriers of the changes, and of the revocations that the cluster has made since. Prints the barriers
 * and any error, and returns an exit code. It is CLI_INCOMPLETE if a hold may have postponed revocations, or if the
 * caller may no longer read them. Releases `effects`. */
int side_effects_await(struct cli *cli, struct side_effects *effects);
/* Waits for the barriers of the bulk revocations that were in progress at or after the change at `revision`, except
 * for the one that the change itself has started. Prints the barriers and any error, and returns an exit code. */
int side_effects_await_bulk_revocations(struct cli *cli, uint64_t revision);
/* Runs output_change and side_effects_await for a last change. `effects` has the earlier changes, and may be NULL.
 * Releases `effects` and `done`. */
int side_effects_report(struct cli *cli, struct side_effects *effects, const char *name, const char *what,
                        struct lapse_change *done);
/* Releases `effects` without waiting. */
void side_effects_free(struct side_effects *effects);

#endif
