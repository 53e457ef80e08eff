/* Attaches bearer tokens to grants. */
#ifndef LAPSE_STORE_GRANTS_TOKENS_H
#define LAPSE_STORE_GRANTS_TOKENS_H

#include "store/state/apply.h"

/* Validates the command that sets a token. */
lapse_result tokens_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Checks the caller's permission, and stores the hash of an active grant's token. */
lapse_result tokens_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
