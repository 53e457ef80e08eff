/* Change sets: several commands that are applied atomically. The callers pass in the functions that validate and
 * apply ordinary commands, because a change set is itself a command. */
#ifndef LAPSE_STORE_OPERATIONS_CHANGE_SETS_H
#define LAPSE_STORE_OPERATIONS_CHANGE_SETS_H

#include "store/state/apply.h"

/* Validates one item of a change set. */
typedef lapse_result (*change_validate_fn)(const struct command *command, struct lapse_error *error);

/* Validates a change set, and each of its items with `validate`. */
lapse_result change_sets_validate(const struct command *command, change_validate_fn validate,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Applies all items with `dispatch`, or none if any item is rejected. */
lapse_result change_sets_apply(struct apply *apply, lapse_result (*dispatch)(struct apply *)) LAPSE_MUST_USE;

#endif
