/* The commands that assign roles, including INIT, which assigns the first operator. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_ROLES_H
#define LAPSE_STORE_OPERATIONS_APPLY_ROLES_H

#include "store/state/apply.h"

/* Validates SET_ROLES or SET_ROLE_EXPIRY. */
lapse_result set_roles_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Replaces a member's roles or their expiry. */
lapse_result apply_set_roles(struct apply *apply) LAPSE_MUST_USE;
/* Validates a new cluster's parameters. */
lapse_result init_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Initializes the cluster. Returns FAILED_PRECONDITION if it is already initialized. */
lapse_result apply_init(struct apply *apply) LAPSE_MUST_USE;

#endif
