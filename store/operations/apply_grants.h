/* REQUEST and APPROVE, and what they share with the other commands about one grant. Internal to store/. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_GRANTS_H
#define LAPSE_STORE_OPERATIONS_APPLY_GRANTS_H

#include "store/tasks/tasks.h"

lapse_result apply_request(struct apply *apply) LAPSE_MUST_USE;
lapse_result apply_approve(struct apply *apply) LAPSE_MUST_USE;
/* All that is checked of a request but the role. Completes `terms` with what it becomes, and fills `task`,
 * from which they then borrow. `parent`: a slot; 0: none. */
lapse_result request_check(struct apply *apply, struct grant *terms, uint32_t parent,
                           struct task_request *task) LAPSE_MUST_USE;

/* The grant that the command names, and the rule that lets this caller change it. NOT_FOUND, PERMISSION_DENIED, or
 * FAILED_PRECONDITION for its state. */
lapse_result apply_find(struct apply *apply, uint32_t *slot, const struct transition **transition) LAPSE_MUST_USE;

/* From when to when access would last if it were decided now. */
struct decision {
    int64_t start_ms, deadline_ms;
};
/* FAILED_PRECONDITION when its parent (a slot; 0: none) ends before it would start, or isn't active by then. */
lapse_result decision_make(struct apply *apply, const struct grant *terms, uint32_t parent,
                           struct decision *decision) LAPSE_MUST_USE;
/* Moves a PENDING grant whose numbers are off the digest to APPROVED, and to ACTIVE if its time has come. */
void decision_carry_out(struct apply *apply, uint32_t slot, const struct decision *decision);
/* FAILED_PRECONDITION when its subject, its resource, its requester or an approver is locked. */
lapse_result decision_check_locks(struct apply *apply, uint32_t slot, const struct grant *grant) LAPSE_MUST_USE;
/* FAILED_PRECONDITION when a step needs more approvers than there are: nobody could ever approve it. */
lapse_result decision_check_approvers(struct apply *apply, const struct grant *terms) LAPSE_MUST_USE;
/* RESOURCE_EXHAUSTED when there is no room for the review of a break-glass grant. */
lapse_result decision_check_review(struct apply *apply, const struct grant *terms,
                                   struct slice requester) LAPSE_MUST_USE;

#endif
