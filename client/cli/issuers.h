/* Shared by the commands that apply issuers. */
#ifndef LAPSE_CLIENT_CLI_ISSUERS_H
#define LAPSE_CLIENT_CLI_ISSUERS_H

#include "client/cli/cli.h"

/* Has each node contact the provider itself: one may not reach it, or may have another secret. FAILED_PRECONDITION:
 * nobody could log in at one of them; it has printed which and why. */
lapse_result issuer_try_everywhere(struct cli *cli, const struct lapse_issuer *issuer,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
