/* Role grants: grants on lapse/roles/NAME, which give their subject an admin role while they are active. */
#ifndef LAPSE_STORE_LOOKUP_ROLE_GRANTS_H
#define LAPSE_STORE_LOOKUP_ROLE_GRANTS_H

#include "store/state/apply.h"

/* Updates the index of role grants after any grant was requested (`live` is true) or reached a final state. */
void role_grants_mark(struct store *store, uint32_t slot, bool live);
/* Rebuilds the index after a restore. Grants and objects must be loaded. */
void role_grants_link(struct store *store);
/* Returns RESOURCE_EXHAUSTED if the request would exceed a limit on role grants. */
lapse_result role_grants_check_capacity(struct apply *apply, const struct grant *terms) LAPSE_MUST_USE;
/* Returns the roles that the principal's grants give at `now_ms`. If there are such grants and `until_ms` is not NULL,
 * sets `*until_ms` to their earliest deadline. */
uint32_t role_grants_roles(const struct store *store, struct slice principal, int64_t now_ms, int64_t *until_ms);
/* Restricts a caller whose admin role comes only from a temporary grant. Returns PERMISSION_DENIED if the command could
 * make an admin role outlast that grant. `slot` is the command's grant, or 0. */
lapse_result role_grants_permit(const struct store *store, const struct command *command, uint32_t slot,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
