/* Assigns requests to tasks, and charges requests, approvals and uses to the task's budget. */
#ifndef LAPSE_STORE_TASKS_TASK_REQUESTS_H
#define LAPSE_STORE_TASKS_TASK_REQUESTS_H

#include "store/state/apply.h"

/* The relation between a request and a task. */
struct task_request {
    enum {
        TASK_NONE,
        TASK_WITHIN,   /* The request belongs to `task`. */
        TASK_OPTIONAL, /* A person is a member of `task`; the request joins the task only if its rule is for tasks. */
        TASK_PAUSED,   /* `task` is no longer active, but its pause still restricts the requester. */
        TASK_BEGINS    /* The request starts `task`. */
    } relation;
    struct task task;
    bool new_helper;
    char manual_approval_reason[LIMIT_TASK_MANUAL_APPROVAL_REASON + 1];
};

/* Finds the request's task before policies are evaluated, and sets terms->task_id if the task is certain. Rejects
 * the request if the task is no longer active, does not involve the caller, or is outside the scope of the enforcement
 * point that sent the request. */
lapse_result task_request_find(struct apply *apply, struct grant *terms, struct task_request *request) LAPSE_MUST_USE;
/* Records the error in apply_error() as a refusal in the request's task. */
void task_request_refused(struct apply *apply, const struct grant *terms, struct task_request *request);
/* Starts a task or checks the budget, after policies have allowed the request. May require manual approval for the
 * request. The slices of `terms` may then point into `request`. */
lapse_result task_request_decide(struct apply *apply, struct grant *terms, struct task_request *request) LAPSE_MUST_USE;
/* Charges the new grant to the task, before the grant's event is emitted. This invalidates the slices of the
 * request's task. */
void task_request_carry_out(struct apply *apply, const struct grant *terms, struct task_request *request);
/* Limits `*deadline_ms` to the deadline of the grant's task. Returns FAILED_PRECONDITION if the task is no longer
 * active or no time would remain. */
lapse_result tasks_limit_deadline(struct apply *apply, const struct grant *terms, int64_t start_ms,
                                  int64_t *deadline_ms) LAPSE_MUST_USE;
/* Called when the grant in `slot` is approved. Later requests of the grant's subject then join the task. The task's
 * time budget starts with its first approval. */
void tasks_start(struct apply *apply, uint32_t slot);
/* Returns PERMISSION_DENIED if the approver is a member of the grant's task or has started it. */
lapse_result tasks_permit_approval(struct apply *apply, const struct grant *grant) LAPSE_MUST_USE;
/* Returns true if the grant's task has a budget of uses and has exhausted it. */
bool tasks_used_up(const struct store *store, const struct grant *terms);
/* Charges `count` uses to the grant's task, or returns FAILED_PRECONDITION if too few remain. This function changes the
 * state, so it must be the command's last check. */
lapse_result tasks_spend(struct apply *apply, const struct grant *terms, uint32_t count) LAPSE_MUST_USE;

#endif
