/* The checks and transitions that approve a request. These functions are shared by automatic approvals, manual
 * approvals, and requests that waited for a login. */
#ifndef LAPSE_STORE_OPERATIONS_DECISION_H
#define LAPSE_STORE_OPERATIONS_DECISION_H

#include "store/state/apply.h"

/* The period of access if the request is approved now. */
struct decision {
    int64_t start_ms, deadline_ms;
};

/* Returns FAILED_PRECONDITION if a step requires more approvers than exist. */
lapse_result decision_check_approvers(struct apply *apply, const struct grant *terms) LAPSE_MUST_USE;
/* Computes the period of access. `parent` is the parent's slot, or 0. Returns FAILED_PRECONDITION if the parent is
 * not active at the start of that period. */
lapse_result decision_compute(struct apply *apply, const struct grant *terms, uint32_t parent,
                              struct decision *decision) LAPSE_MUST_USE;
/* Moves a PENDING grant to APPROVED, and to ACTIVE if its start time has been reached. Call transition_edit() first,
 * which subtracts the grant's numeric fields from the store's digest. */
void decision_carry_out(struct apply *apply, uint32_t slot, const struct decision *decision);
/* Returns RESOURCE_EXHAUSTED if there is no capacity for the review of a break-glass grant. */
lapse_result decision_check_review(struct apply *apply, const struct grant *terms,
                                   struct slice requester) LAPSE_MUST_USE;
/* Returns FAILED_PRECONDITION if the grant's subject, resource, requester or one of its approvers is locked. */
lapse_result decision_check_locks(struct apply *apply, uint32_t slot, const struct grant *grant) LAPSE_MUST_USE;
/* Returns the duration of a pending request in milliseconds, also if it has specified a deadline. For an extension, it
 * is the additional time. */
int64_t decision_requested_duration(const struct store *store, const struct grant *grant);

#endif
