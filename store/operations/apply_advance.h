/* The command with which the leader processes timers and deferred work. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_ADVANCE_H
#define LAPSE_STORE_OPERATIONS_APPLY_ADVANCE_H

#include "store/state/apply.h"

/* Validates the size of the batch. */
lapse_result advance_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Processes one batch of due timers, bulk revocations, movers and deferred receipts. */
lapse_result apply_advance(struct apply *apply) LAPSE_MUST_USE;

#endif
