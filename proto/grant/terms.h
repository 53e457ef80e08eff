/* The requested parameters of a grant, which are the members of `struct grant` that lapse.disk.v1.GrantTerms holds. The
 * codec is generated (proto/model.ini). */
#ifndef LAPSE_PROTO_GRANT_TERMS_H
#define LAPSE_PROTO_GRANT_TERMS_H

#include "proto/grant/grant.h"

/* Hashes everything that a caller can request, continuing from `hash`. */
uint64_t terms_hash(uint64_t hash, const struct grant *terms);

/* Performs all validation that needs neither a clock nor a store. */
lapse_result terms_validate(const struct grant *terms, struct lapse_error *error) LAPSE_MUST_USE;
/* Works like terms_validate() for a request that extends a grant, and which must omit the subject and resource. */
lapse_result terms_validate_extension(const struct grant *terms, struct lapse_error *error) LAPSE_MUST_USE;

#endif
