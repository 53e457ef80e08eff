/* The commands that create, renew and terminate logins, and that release a person's name. */
#ifndef LAPSE_STORE_IDENTITY_LOGINS_H
#define LAPSE_STORE_IDENTITY_LOGINS_H

#include "store/changes/objects.h"

/* Validates a new or renewed login. */
lapse_result logins_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Creates or renews a login. */
lapse_result logins_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates the selection of the logins to terminate. */
lapse_result logins_validate_log_out(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Terminates logins. Any caller may terminate its own. */
lapse_result logins_apply_log_out(struct apply *apply) LAPSE_MUST_USE;
/* Validates the name to release. */
lapse_result logins_validate_release(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Releases a person's name. */
lapse_result logins_apply_release(struct apply *apply) LAPSE_MUST_USE;
/* Validates logins in a snapshot, and handles their expiry. */
extern const struct object_module login_module;

#endif
