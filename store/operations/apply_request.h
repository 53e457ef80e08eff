/* The command that requests a grant. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_REQUEST_H
#define LAPSE_STORE_OPERATIONS_APPLY_REQUEST_H

#include "store/operations/decision.h"
#include "store/tasks/task_requests.h"

/* A request that has passed all checks. The slices of `terms` are valid until the next check or change. */
struct request_plan {
    struct grant terms;
    struct task_request task;
    uint32_t parent;          /* The parent's slot, or 0. */
    bool is_decided;          /* The request needs no approval. */
    struct decision decision; /* Set if `is_decided` is true. */
};

/* Validates the parameters of a request. */
lapse_result request_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Performs all checks of a request except that of the caller's role. Completes the grant's parameters in `terms`, and
 * fills `task`, into which the slices of `terms` may then point. `parent` is the parent's slot, or 0. */
lapse_result request_check(struct apply *apply, struct grant *terms, uint32_t parent,
                           struct task_request *task) LAPSE_MUST_USE;
/* Performs all checks of a request, and fills `plan`. Changes nothing, except that a task may record a refusal. */
lapse_result request_prepare(struct apply *apply, struct request_plan *plan) LAPSE_MUST_USE;
/* Creates the grant of a prepared request. */
void request_carry_out(struct apply *apply, struct request_plan *plan);
/* Checks a request and creates its grant. */
lapse_result apply_request(struct apply *apply) LAPSE_MUST_USE;

#endif
