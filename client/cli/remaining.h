/* Prints the access that remains close to a revocation or lock (docs/concepts/revocations.md#access-that-remains). */
#ifndef LAPSE_CLIENT_CLI_REMAINING_H
#define LAPSE_CLIENT_CLI_REMAINING_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns `remaining` as JSON, which the caller releases. NULL stands for a failed query, and yields a list that is not
 * complete. */
json_t *remaining_describe(const struct lapse_remaining_access *remaining);
/* Prints a result of remaining_describe as text. Prints nothing if no access remains. */
void remaining_print(FILE *out, const json_t *remaining);

#endif
