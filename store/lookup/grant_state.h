/* The effective state of a grant, which reflects deadlines and revocations that its stored state does not show yet. */
#ifndef LAPSE_STORE_LOOKUP_GRANT_STATE_H
#define LAPSE_STORE_LOOKUP_GRANT_STATE_H

#include "store/state/internal.h"

/* Returns FAILED_PRECONDITION for a command that the grant's state does not allow. The message gives the state, the
 * time at which the grant entered it, and the next step. */
lapse_result transitions_wrong_state(const struct store *store, int command, uint32_t slot, int64_t now_ms,
                                     struct lapse_error *error);
/* Returns the state of the grant at `now_ms`, ignoring its ancestors and bulk revocations. */
enum grant_state own_state_at(const struct store *store, uint32_t slot, int64_t now_ms);
/* Returns the state that commands and checks must assume at `now_ms`, even if ADVANCE has not recorded it yet (G3).
 * A final state does not mean that enforcement points deny the grant. A command that reports the end of access must
 * therefore not skip a grant for which pending_bulk_revocation() finds an entry (G5). */
enum grant_state state_at(const struct store *store, uint32_t slot, int64_t now_ms);
/* Returns the bulk revocation that has selected the grant or an ancestor, if enforcement points cannot know of the
 * grant's end yet. Returns NULL if the grant is live, or if a deadline or an event has already ended it. */
const struct bulk_revocation_entry *pending_bulk_revocation(const struct store *store, uint32_t slot, int64_t now_ms);

#endif
