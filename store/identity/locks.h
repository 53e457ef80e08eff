/* The commands that lock, unlock and offboard. */
#ifndef LAPSE_STORE_IDENTITY_LOCKS_H
#define LAPSE_STORE_IDENTITY_LOCKS_H

#include "store/changes/objects.h"

/* Validates a command that locks, unlocks or offboards. */
lapse_result locks_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the principal's eligibilities and the roles that are assigned to exactly this name. */
void locks_strip(struct apply *apply, struct slice principal);
/* Locks or unlocks a target, or offboards a person. */
lapse_result locks_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates locks in a snapshot, and removes them when they expire. */
extern const struct object_module lock_module;

#endif
