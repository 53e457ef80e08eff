/* Change sets: several commands that are applied atomically. */
#ifndef LAPSE_STORE_OPERATIONS_CHANGE_SETS_H
#define LAPSE_STORE_OPERATIONS_CHANGE_SETS_H

#include "store/state/apply.h"

/* Validates a change set and each of its items. */
lapse_result change_sets_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies all items, or none if any item is rejected. */
lapse_result change_sets_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
