/* Routes COMMAND_APPLY_POLICY and all commands with higher numbers to their modules. */
#ifndef LAPSE_STORE_OPERATIONS_DISPATCH_H
#define LAPSE_STORE_OPERATIONS_DISPATCH_H

#include "store/state/apply.h"

/* Validates the command's syntax and limits. */
lapse_result dispatch_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Checks the caller's permission, unless the command's module does so itself, and applies the command. */
lapse_result dispatch_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
