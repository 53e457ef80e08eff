/* Barriers: a revocation or lock opens a barrier, which collects the receipts of the enforcement points in its
 * scope. */
#ifndef LAPSE_STORE_ENFORCEMENT_BARRIER_STEPS_H
#define LAPSE_STORE_ENFORCEMENT_BARRIER_STEPS_H

#include "store/state/apply.h"

/* Prepares ("announces") a barrier: sets its ID and counts the enforcement points that must confirm. Call this function
 * before the first event of the revocation. All events contain the ID and the count until the barrier is opened or
 * finished. */
void barrier_announce(struct apply *apply, uint64_t id, struct slice scope);
/* Works like barrier_announce() for a lock on an enforcement point. The barrier waits for the point's instances. */
void barrier_announce_point(struct apply *apply, uint64_t id, struct slice point);
/* Opens the barrier that barrier_announce() has prepared for the grant in `slot`. The command's last `grants` events
 * must be the final events of that grant and its descendants. */
void barrier_open(struct apply *apply, uint32_t slot, uint32_t grants);
/* Opens the barrier of a bulk revocation, with the current revision as its ID. The barrier accepts no receipts until
 * barrier_finish(). `scope` must not be empty. */
void barrier_begin(struct apply *apply, struct slice scope, const struct selector *selector);
/* Call this function instead of barrier_open() if the same command ends further grants. The command must then call
 * barrier_finish(). */
void barrier_begin_grant(struct apply *apply, uint32_t slot, struct slice scope);
/* Makes the barrier wait for receipts for the current revision. Call barrier_announce() first. A barrier without
 * enforcement points completes immediately. */
void barrier_finish(struct apply *apply, uint64_t id, uint64_t grants);
/* Opens the barrier that barrier_announce() has prepared for a lock, after the lock's event. `scope` must not be
 * empty. */
void barrier_open_scope(struct apply *apply, struct slice scope, const struct selector *selector);
/* Records a receipt ENFORCED or FAILED, if the barrier waits for it. ENFORCED counts as RECEIVED for an enforcement
 * point that terminates no sessions. */
void barrier_receive(struct apply *apply, const struct receipt *receipt, uint32_t point);
/* Records a receipt of this level for a departed enforcement point in the oldest barriers that wait for it, up to
 * LIMIT_DEPARTURE_RECEIPTS. */
void barriers_record_departure(struct apply *apply, uint32_t point, enum receipt_level level);

#endif
