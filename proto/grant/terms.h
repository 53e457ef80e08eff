/* A grant's terms as they are requested: the part of `struct grant` that message lapse.disk.v1.GrantTerms holds. The
 * codec is generated (proto/model.ini). */
#ifndef LAPSE_PROTO_GRANT_TERMS_H
#define LAPSE_PROTO_GRANT_TERMS_H

#include "proto/grant/grant.h"

/* Hashes everything that a caller can request, continuing from `hash`. */
uint64_t terms_hash(uint64_t hash, const struct grant *terms);

/* Checks everything that needs neither a clock nor a store. */
lapse_result terms_validate(const struct grant *terms, struct lapse_error *error) LAPSE_MUST_USE;
/* The same for a request that extends a grant, which doesn't repeat subject and resource. */
lapse_result terms_validate_extension(const struct grant *terms, struct lapse_error *error) LAPSE_MUST_USE;

#endif
