/* The command that requests a grant. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_REQUEST_H
#define LAPSE_STORE_OPERATIONS_APPLY_REQUEST_H

#include "store/tasks/task_requests.h"

/* Validates the parameters of a request. */
lapse_result request_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Performs all checks of a request except that of the caller's role. Completes the grant's parameters in `terms`, and
 * fills `task`, into which the slices of `terms` may then point. `parent` is the parent's slot, or 0. */
lapse_result request_check(struct apply *apply, struct grant *terms, uint32_t parent,
                           struct task_request *task) LAPSE_MUST_USE;
/* Checks a request and creates its grant. */
lapse_result apply_request(struct apply *apply) LAPSE_MUST_USE;

#endif
