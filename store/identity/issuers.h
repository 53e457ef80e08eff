/* The identity providers that the cluster trusts. */
#ifndef LAPSE_STORE_IDENTITY_ISSUERS_H
#define LAPSE_STORE_IDENTITY_ISSUERS_H

#include "store/changes/objects.h"

/* Returns the version of a stored issuer, or 0 if `object` is NULL. */
uint64_t issuers_version(const struct object *object);
/* Validates an issuer. */
lapse_result issuers_validate_put(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores a new version of an issuer. */
lapse_result issuers_apply_put(struct apply *apply) LAPSE_MUST_USE;
/* Validates the name of the issuer to remove. */
lapse_result issuers_validate_remove(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes an issuer. */
lapse_result issuers_apply_remove(struct apply *apply) LAPSE_MUST_USE;
/* Validates issuers in a snapshot. */
extern const struct object_module issuer_module;

#endif
