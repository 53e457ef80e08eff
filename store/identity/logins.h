/* The commands that create, renew and terminate logins, and that release a person's name. */
#ifndef LAPSE_STORE_IDENTITY_LOGINS_H
#define LAPSE_STORE_IDENTITY_LOGINS_H

#include "store/changes/objects.h"

/* Validates a command that creates, renews or terminates a login, or releases a name. */
lapse_result logins_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies a command that creates, renews or terminates a login, or releases a name. */
lapse_result logins_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates logins in a snapshot, and handles their expiry. */
extern const struct object_module login_module;

#endif
