/* Validates the commands of apply_points.h and use_records.h. Each function checks the syntax and limits of the command
 * that it is named after. */
#ifndef LAPSE_STORE_ENFORCEMENT_VALIDATE_POINTS_H
#define LAPSE_STORE_ENFORCEMENT_VALIDATE_POINTS_H

#include "proto/command/command.h"

lapse_result points_validate_register(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result points_validate_receipts(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result points_validate_deregister(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result sessions_validate_start(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result sessions_validate_end(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result sessions_validate_terminate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result use_records_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;

#endif
