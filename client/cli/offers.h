/* Uses the offers (the access that the caller can request) for listing, for shell completion, and for a check before a
 * request (docs/design/enforcement.md#catalogs). */
#ifndef LAPSE_CLIENT_CLI_OFFERS_H
#define LAPSE_CLIENT_CLI_OFFERS_H

#include "client/cli/cli.h"

/* Prints all access that the caller can request, in the --output format. Returns an exit code. */
int offers_print(struct cli *cli);

/* Checks a request before it is sent. Prints any error and returns an exit code, which is CLI_NOT_FOUND if no
 * enforcement point serves the requested access. The check is skipped with --yes or --break-glass. */
int offers_check(struct cli *cli, const struct lapse_find_offer_args *offer_query);

/* Prints a warning on standard error if the grant has not ended and no enforcement point covers its resource. Prints
 * nothing if the query fails. The query replaces cli_request_id. */
void offers_warn_if_uncovered(struct cli *cli, const struct lapse_grant *grant);

/* Finds the action with which `lapse connect` opens the resource. Prints an error unless there is exactly one, and
 * returns an exit code. */
int offers_find_action(struct cli *cli, const char *resource, char action[LIMIT_ACTION + 1]);

/* Prints the resources or actions that can complete the command line `line`, one per line. It returns within 1.5
 * seconds and never prints errors. It forks, so call it before any thread is started. */
void offers_complete(FILE *out, const char *line, bool actions);

#endif
