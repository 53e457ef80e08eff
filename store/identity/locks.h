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
/* Checks that an unlock lifts only a lock that its caller has seen, because an unlock can be applied long after it was
 * sent. `seen` is the command's revision, or 0 if it has none, and `revision` is that of the lock's last change.
 * Returns FAILED_PRECONDITION if the lock is newer, and INVALID_ARGUMENT if the store has not reached `seen`. */
lapse_result locks_check_seen(struct apply *apply, uint64_t seen, uint64_t revision) LAPSE_MUST_USE;

#endif
