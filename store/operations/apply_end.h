/* The commands that end one grant or consume its uses. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_END_H
#define LAPSE_STORE_OPERATIONS_APPLY_END_H

#include "store/state/apply.h"

/* Applies DENY, CANCEL, COMPLETE or REVOKE to a grant and its descendants, or to a task. */
lapse_result apply_end(struct apply *apply) LAPSE_MUST_USE;
/* Validates the number of uses. */
lapse_result use_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Consumes uses of a grant. The last use ends the grant. */
lapse_result apply_use(struct apply *apply) LAPSE_MUST_USE;

#endif
