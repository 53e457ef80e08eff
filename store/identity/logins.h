/* The commands that create, renew and terminate logins, and that release a person's name. */
#ifndef LAPSE_STORE_IDENTITY_LOGINS_H
#define LAPSE_STORE_IDENTITY_LOGINS_H

#include "store/changes/objects.h"

/* Validates one of these commands. */
lapse_result logins_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies one of these commands. */
lapse_result logins_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates logins in a snapshot, and handles their expiry. */
extern const struct object_module login_module;

#endif
