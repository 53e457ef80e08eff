/* Reads the input of `lapse denials` from the cluster. It requires the operator or auditor role.
 *
 *   the points of the period --> each node's progress, until the connected points have reported --> each node's denials
 *
 * The order matters, because the denials then include everything that the progress covers. */
#ifndef LAPSE_CLIENT_CLI_DENIAL_SOURCE_H
#define LAPSE_CLIENT_CLI_DENIAL_SOURCE_H

#include <jansson.h>

#include "client/cli/cli.h"

struct denial_selection {
    const char *resource; /* A path or a subtree, or "" for all resources. */
    /* Cluster times, or offsets from now if they are not positive. */
    int64_t since_ms, until_ms;
};

/* Sets `*document` to a new object, the JSON output of `lapse denials`. Waits for the points' reports for at most one
 * timeout of `cli`. Returns INVALID_ARGUMENT for an empty period, or the error of a call. */
lapse_result denial_source_read(struct cli *cli, const struct denial_selection *selection, json_t **document,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
