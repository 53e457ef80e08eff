/* Checks that a command is well-formed. The node that receives a call runs the check to return an error message.
 * store_apply() runs the check again, so that no node can apply a malformed command. */
#ifndef LAPSE_STORE_OPERATIONS_COMMAND_VALIDATE_H
#define LAPSE_STORE_OPERATIONS_COMMAND_VALIDATE_H

#include "proto/command/command.h"

/* Checks the syntax and all limits. Returns INVALID_ARGUMENT, or OUT_OF_RANGE for numbers, with a message that names
 * the field and the limit. */
lapse_result command_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;

/* Validates a command that was built from external input, and encodes it into `out`, which must be empty. On success,
 * command_decode() accepts `out`, so later steps may assert that. Fails like command_validate(), or with
 * INVALID_ARGUMENT if the log's format cannot represent the command; `out` is then empty. */
lapse_result command_accept(const struct command *command, struct buf *out, struct lapse_error *error) LAPSE_MUST_USE;

#endif
