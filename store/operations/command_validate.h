/* Checks that a command is well-formed. The node that receives a call runs the check to return an error message.
 * store_apply() runs the check again, so that no node can apply a malformed command. */
#ifndef LAPSE_STORE_OPERATIONS_COMMAND_VALIDATE_H
#define LAPSE_STORE_OPERATIONS_COMMAND_VALIDATE_H

#include "proto/command/command.h"

/* Checks the syntax and all limits. Returns INVALID_ARGUMENT, or OUT_OF_RANGE for numbers, with a message that names
 * the field and the limit. */
lapse_result command_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;

#endif
