/* The receipts of a command (lapse.disk.v1.Receipts). Internal to store/; other code uses the functions in
 * command.h. */
#ifndef LAPSE_PROTO_COMMAND_RECEIPTS_H
#define LAPSE_PROTO_COMMAND_RECEIPTS_H

#include "proto/command/command.h"

/* Returns true if `receipts` is a list of well-formed receipts. */
bool receipts_well_formed(struct slice receipts);
lapse_result receipts_validate(struct slice receipts, struct lapse_error *error) LAPSE_MUST_USE;

#endif
