/* What the caller can ask for: as a list, for a shell's completion, and as a look before a request
 * (docs/design/enforcement.md#catalogs). */
#ifndef LAPSE_CLIENT_CLI_OFFERS_H
#define LAPSE_CLIENT_CLI_OFFERS_H

#include "client/cli/cli.h"

/* Prints all offers, as --output asks. Returns an exit code. */
int offers_print(struct cli *cli);

/* Call before a request. Returns an exit code, and has printed what is wrong: CLI_NOT_FOUND when nothing serves what it
 * asks for. With --yes or --break-glass the cluster isn't asked. */
int offers_check(struct cli *cli, const struct lapse_find_offer_args *asked);

/* Finds the one action with which `lapse connect` opens the resource. Returns an exit code, and has printed what is
 * wrong: there is none, or there are several. */
int offers_find_action(struct cli *cli, const char *resource, char action[LIMIT_ACTION + 1]);

/* Prints the resources, or the actions, that can follow in `line`, an unfinished command line; one a line. It returns
 * within a second and a half, and prints nothing else, whatever goes wrong. It forks: call it before there are threads. */
void offers_complete(FILE *out, const char *line, bool actions);

#endif
