/* Prints the access that remains close to a revocation or lock (docs/concepts/revocations.md#access-that-remains). */
#ifndef LAPSE_CLIENT_CLI_REMAINING_H
#define LAPSE_CLIENT_CLI_REMAINING_H

#include <jansson.h>

#include "client/cli/cli.h"
#include "client/rpc.h"

/* Returns lapse.v1.RemainingAccess of the barrier as JSON, which the caller releases. A failed query yields a list that
 * is not complete. `grant_id` identifies the barrier for a caller who may not query it by ID, and may be NULL. */
json_t *remaining_fetch(struct cli *cli, uint64_t barrier, const char *grant_id);
/* Prints a result of remaining_fetch as text. Prints nothing if no access remains. */
void remaining_print(FILE *out, const json_t *remaining);

#endif
