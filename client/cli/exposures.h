/* Prints exposures for operators: which sessions may be open, since when, why, and how to resolve each exposure. */
#ifndef LAPSE_CLIENT_CLI_EXPOSURES_H
#define LAPSE_CLIENT_CLI_EXPOSURES_H

#include "client/cli/lists.h"

/* The table of `lapse exposures`. */
extern const struct cli_table exposures_table;

/* Prints `n` exposures as that table. `now_ms` is the cluster time. */
void exposures_print(FILE *out, const struct lapse_exposure *exposures, size_t n, int64_t now_ms);
/* Prints the exposures of an ended grant on standard error, and returns CLI_FAILED or CLI_NOT_ENDED. Without exposures,
 * returns CLI_UNAVAILABLE if a session of the grant is still listed, and otherwise CLI_OK or the code of an error. */
int exposures_report_grant(struct cli *cli, const char *grant_id);

#endif
