/* The command that approves a request. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_APPROVE_H
#define LAPSE_STORE_OPERATIONS_APPLY_APPROVE_H

#include "store/state/apply.h"

/* Records the caller's approval. After the last required approval, the grant is approved. */
lapse_result apply_approve(struct apply *apply) LAPSE_MUST_USE;
/* Validates the approver's duration. */
lapse_result approve_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;

#endif
