/* Lets an operator resolve exposures by attestation. The source file also implements store_exposure_list(). */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURE_OPERATIONS_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURE_OPERATIONS_H

#include "store/state/apply.h"

/* Validates an attestation. */
lapse_result exposures_validate_attestation(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Resolves the exposures, or the parts of them, that the attestation selects. */
lapse_result exposures_apply_attestation(struct apply *apply) LAPSE_MUST_USE;

#endif
