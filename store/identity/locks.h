/* The commands that lock, unlock and offboard. */
#ifndef LAPSE_STORE_IDENTITY_LOCKS_H
#define LAPSE_STORE_IDENTITY_LOCKS_H

#include "store/changes/objects.h"

/* Removes the principal's eligibilities and the roles that are assigned to exactly this name. */
void locks_strip(struct apply *apply, struct slice principal);
/* Validates a lock. */
lapse_result locks_validate_lock(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Locks a target. */
lapse_result locks_apply_lock(struct apply *apply) LAPSE_MUST_USE;
/* Validates the name of the lock to lift. */
lapse_result locks_validate_unlock(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Lifts a lock. */
lapse_result locks_apply_unlock(struct apply *apply) LAPSE_MUST_USE;
/* Validates the subject and the reason of an offboarding. */
lapse_result locks_validate_offboard(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Offboards a person. */
lapse_result locks_apply_offboard(struct apply *apply) LAPSE_MUST_USE;
/* Validates locks in a snapshot, and removes them when they expire. */
extern const struct object_module lock_module;

#endif
