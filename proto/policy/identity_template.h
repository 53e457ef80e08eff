/* Templates that build the path of a workload's SPIFFE ID from claims, such as "ci/{repository/}/{environment}".
 * "{claim}" is replaced with a value without a slash, and "{claim/}" with a value that may have slashes.
 *
 * Different workloads must never get the same identity, so these rules apply:
 * - The first segment is literal.
 * - A segment has at most one claim, because "{a}-{b}" gives the same result for (a-b, c) and (a, b-c).
 * - At most one claim may have slashes. */
#ifndef LAPSE_PROTO_POLICY_IDENTITY_TEMPLATE_H
#define LAPSE_PROTO_POLICY_IDENTITY_TEMPLATE_H

#include "proto/policy/issuer.h"

/* Validates a template. Returns INVALID_ARGUMENT with a description of the problem. */
lapse_result identity_template_validate(struct slice template, struct lapse_error *error) LAPSE_MUST_USE;
/* Appends the path that a valid template produces. Returns INVALID_ARGUMENT if a claim is missing or its value cannot
 * be part of a path. */
lapse_result identity_template_fill(struct slice template, const struct claims *claims, struct buf *out,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* These two functions validate and fill in a template for the name of a workload's responsible person, such as
 * "user:dev1" or "user:{actor}@corp.example". */
lapse_result person_template_validate(struct slice template, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result person_template_fill(struct slice template, const struct claims *claims, char name[LIMIT_PRINCIPAL + 1],
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Checks that a rule may use `name` as the name of a claim. */
lapse_result claim_name_validate(struct slice name, const char *field, struct lapse_error *error) LAPSE_MUST_USE;

#endif
