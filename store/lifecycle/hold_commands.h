/* The commands that confirm and dismiss holds, which are mass revocations that wait for an operator. */
#ifndef LAPSE_STORE_LIFECYCLE_HOLD_COMMANDS_H
#define LAPSE_STORE_LIFECYCLE_HOLD_COMMANDS_H

#include "store/changes/objects.h"

/* Validates a confirmation or dismissal. */
lapse_result holds_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes the hold, and calls the module of its kind to confirm or dismiss it. */
lapse_result holds_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates holds in a snapshot. */
extern const struct object_module hold_module;

#endif
