/* The parts of store_apply() for commands that contain other commands: change sets and batches of reports. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_H
#define LAPSE_STORE_OPERATIONS_APPLY_H

#include "store/state/apply.h"

/* Checks that the cluster accepts a validated command from its caller, and calls the command's handler. */
lapse_result command_dispatch(struct apply *apply) LAPSE_MUST_USE;

/* The validation and the handler of COMMAND_RECORD_REPORTS. */
lapse_result reports_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result reports_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
