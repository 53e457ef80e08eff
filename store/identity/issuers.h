/* The identity providers that the cluster trusts. */
#ifndef LAPSE_STORE_IDENTITY_ISSUERS_H
#define LAPSE_STORE_IDENTITY_ISSUERS_H

#include "store/changes/objects.h"

/* Validates a command that stores or removes an issuer. */
lapse_result issuers_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the version of a stored issuer, or 0 if `object` is NULL. */
uint64_t issuers_version(const struct object *object);
/* Stores or removes an issuer. */
lapse_result issuers_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates issuers in a snapshot. */
extern const struct object_module issuer_module;

#endif
