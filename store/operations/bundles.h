/* The commands that request, approve, deny or drop several members of a bundle (proto/grant/bundle.h). Each function
 * also accepts the command for a single grant. A command changes all of its members or none, and its error starts with
 * the resource of the member that caused it. */
#ifndef LAPSE_STORE_OPERATIONS_BUNDLES_H
#define LAPSE_STORE_OPERATIONS_BUNDLES_H

#include "store/state/apply.h"

/* Validates a REQUEST, including each of its members. */
lapse_result bundles_validate_request(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates an APPROVE, DENY or COMPLETE. */
lapse_result bundles_validate_change(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;

/* Applies a REQUEST. */
lapse_result bundles_apply_request(struct apply *apply) LAPSE_MUST_USE;
/* Applies an APPROVE, DENY or COMPLETE. */
lapse_result bundles_apply_change(struct apply *apply) LAPSE_MUST_USE;

#endif
