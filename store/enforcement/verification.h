/* The command VERIFY_REVOCATIONS opens a barrier that revokes nothing. Its outcome states whether the sessions of the
 * grants that are already revoked are closed, whichever command has revoked them. A repeated change of roles,
 * eligibility or policies revokes nothing, and needs this barrier for its exit code (G5). */
#ifndef LAPSE_STORE_ENFORCEMENT_VERIFICATION_H
#define LAPSE_STORE_ENFORCEMENT_VERIFICATION_H

#include "store/state/apply.h"

/* Returns INVALID_ARGUMENT if the requester is set and is not a valid name. */
lapse_result verification_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Emits VERIFICATION_STARTED, whose revision is the ID of the new barrier and the revision in the outcome. Returns
 * UNAVAILABLE while a bulk revocation is in progress. */
lapse_result verification_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
