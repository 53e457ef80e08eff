/* State transitions of single grants. No other module changes the state of a grant.
 *
 * transition_move() assigns a revision, updates the digest, the timers and the counts, and emits the event. To move an
 * existing grant, first call transition_edit(), which subtracts the hash of the grant's numeric fields from the store's
 * digest. The fields may be changed between the two calls. */
#ifndef LAPSE_STORE_GRANTS_TRANSITION_H
#define LAPSE_STORE_GRANTS_TRANSITION_H

#include "store/lookup/rules.h"
#include "store/state/apply.h"

/* Moves the grant to the transition's next state, and emits the transition's event. */
void transition_move(struct apply *apply, uint32_t slot, const struct transition *transition);
/* Works like transition_move(), for an intermediate state, such as APPROVED, that the same command leaves again. The
 * digest and the timer are updated by the next move, which must follow without another transition_edit(). */
void transition_pass(struct apply *apply, uint32_t slot, const struct transition *transition);
/* Moves an APPROVED grant to ACTIVE, and opens the review of a break-glass grant. */
void transition_activate(struct apply *apply, uint32_t slot);
/* Returns the grant's record for modification. The hash of its numeric fields is missing from the store's digest until
 * transition_move(). */
struct grant_record *transition_edit(struct apply *apply, uint32_t slot);
/* Moves the grant to a final state and records the actor and the reason. `by` is empty if the grant has expired. The
 * grant's children are terminated later, by transition_cascade() or by the command ADVANCE. */
void transition_end(struct apply *apply, uint32_t slot, const struct transition *transition, struct slice by,
                    struct slice reason);
/* Terminates a grant whose ancestor has reached a final state. The grant expires or times out if its own time has
 * passed, and is otherwise passed to transition_orphan(). */
void transition_end_below(struct apply *apply, uint32_t ancestor, uint32_t slot);
/* Revokes or cancels a grant because `by` has terminated one of its ancestors. */
void transition_orphan(struct apply *apply, uint32_t slot, struct slice by);
/* Calls transition_end_below() for the `n` grants that parent_index_live_below() has found. If that list is full,
 * ADVANCE handles the remaining descendants, and their tasks are stopped now. */
void transition_cascade(struct apply *apply, const uint32_t *below, uint32_t n);

#endif
