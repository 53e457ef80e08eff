/* Checks whether the caller may run a command, according to the transitions in rules.h or to the command table. */
#ifndef LAPSE_STORE_LOOKUP_PERMISSIONS_H
#define LAPSE_STORE_LOOKUP_PERMISSIONS_H

#include "store/lookup/rules.h"
#include "store/state/apply.h"

/* Returns PERMISSION_DENIED if the caller may not use the transition on the grant in `slot`. `slot` is 0 for a
 * command without a grant. */
lapse_result transitions_permit(const struct store *store, const struct transition *transition,
                                const struct command *command, uint32_t slot, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the grant that the command names, and the transition that the caller may use on it. Returns NOT_FOUND,
 * PERMISSION_DENIED, or FAILED_PRECONDITION if the grant's state does not allow the command. */
lapse_result apply_find(struct apply *apply, uint32_t *slot, const struct transition **transition) LAPSE_MUST_USE;
/* Returns PERMISSION_DENIED if the caller is not one of the `callers` in the command's row. `slot` is the grant that
 * the command concerns, or 0. */
lapse_result apply_permit(struct apply *apply, uint32_t slot) LAPSE_MUST_USE;

#endif
