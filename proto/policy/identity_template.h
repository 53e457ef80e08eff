/* Makes the path of a workload's SPIFFE ID from claims: "ci/{repository/}/{environment}". "{claim}" is a value without
 * a slash; "{claim/}" may have some.
 *
 * Two workloads must never get one identity. So the first part of a path is plain text, no part has two claims
 * ("{a}-{b}" is the same for a-b, c and a, b-c), and only one claim may have slashes. */
#ifndef LAPSE_PROTO_POLICY_IDENTITY_TEMPLATE_H
#define LAPSE_PROTO_POLICY_IDENTITY_TEMPLATE_H

#include "proto/policy/issuer.h"

/* INVALID_ARGUMENT with what is wrong. */
lapse_result identity_template_validate(struct slice template, struct lapse_error *error) LAPSE_MUST_USE;
/* Appends the path. The template must be valid. INVALID_ARGUMENT: a claim is missing, or its value can't be part of a
 * path. */
lapse_result identity_template_fill(struct slice template, const struct claims *claims, struct buf *out,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* The same for the name of a workload's responsible person: "user:dev1", "user:{actor}@corp.example". */
lapse_result person_template_validate(struct slice template, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result person_template_fill(struct slice template, const struct claims *claims, char name[LIMIT_PRINCIPAL + 1],
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Whether a rule may use this name of a claim. */
lapse_result claim_name_validate(struct slice name, const char *field, struct lapse_error *error) LAPSE_MUST_USE;

#endif
