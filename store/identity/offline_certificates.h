/* Records the holders and expiry times of the certificates that operators keep offline for emergencies. */
#ifndef LAPSE_STORE_IDENTITY_OFFLINE_CERTIFICATES_H
#define LAPSE_STORE_IDENTITY_OFFLINE_CERTIFICATES_H

#include "store/state/apply.h"

/* Validates the registration of a certificate. */
lapse_result certificates_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores the certificate's expiry with its holder's role assignment. */
lapse_result certificates_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
