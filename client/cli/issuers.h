/* Shared by the commands that apply issuers. */
#ifndef LAPSE_CLIENT_CLI_ISSUERS_H
#define LAPSE_CLIENT_CLI_ISSUERS_H

#include "client/cli/cli.h"

/* Tests the issuer from each node, because a node may not reach the provider or may have a different secret. If logins
 * would fail at a node, prints the node and the reason, and returns FAILED_PRECONDITION. */
lapse_result issuer_try_everywhere(struct cli *cli, const struct lapse_issuer *issuer,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
