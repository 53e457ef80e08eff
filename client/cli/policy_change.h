/* Reports the consequences of a policy change. Before the change, these are the requests that are no longer allowed.
 * Afterwards, they are the revocations that `on_change: end` has caused. */
#ifndef LAPSE_CLIENT_CLI_POLICY_CHANGE_H
#define LAPSE_CLIENT_CLI_POLICY_CHANGE_H

#include <jansson.h>

#include "client/cli/policies.h"

/* A new version of a policy, or its removal if `policy` is NULL. */
struct policy_change {
    struct slice name;
    const struct policy *policy;
};

/* Sets `*losses` to an array that describes the requests which the cluster's policies allow now, but not after these
 * changes. The caller owns it. */
lapse_result policy_change_find_losses(struct cli *cli, const struct policy_change *changes, uint32_t n,
                                       json_t **losses, struct lapse_error *error) LAPSE_MUST_USE;
/* Like policy_change_find_losses, for applying the policies in these files. */
lapse_result policy_files_find_losses(struct cli *cli, const struct policy_files *files, json_t **losses,
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* Prints the requests that are no longer allowed, if there are any and the output is a table. `losses` may be NULL. */
void policy_change_print_losses(const struct cli *cli, FILE *out, const json_t *losses);

/* Waits until the cluster has revoked the grants that `policy` disallows, if it has `on_change: end`. If the policy was
 * already applied (`is_changed` is false), it reports the earlier revocations and any hold that postpones them. Prints
 * any error, and returns CLI_INCOMPLETE if grants remain active, CLI_CONFLICT if another command has removed or
 * replaced the policy, or else the exit code of the revocations. */
int policy_change_await(struct cli *cli, const struct policy *policy, bool is_changed);

#endif
