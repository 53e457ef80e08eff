/* What revocations and locks wait for: a barrier opens, takes its receipts and is done. Internal to store/. */
#ifndef LAPSE_STORE_ENFORCEMENT_BARRIER_STEPS_H
#define LAPSE_STORE_ENFORCEMENT_BARRIER_STEPS_H

#include "store/state/barriers.h"

struct apply;

/* Called before any event of the ending: sets the barrier's id and counts the points that must confirm. All events from
 * here on carry both, until the barrier is opened or finished. */
void barrier_announce(struct apply *apply, uint64_t id, struct slice scope);
/* At the end of a command that ended the grant in `slot`, after barrier_announce(): the command's last `grants` events
 * are the ends of this grant and of those below it. */
void barrier_open(struct apply *apply, uint32_t slot, uint32_t grants);
/* A bulk revocation has begun: its barrier, whose id is the present revision, is open, and nobody can give a receipt
 * yet. `scope` is not empty. */
void barrier_begin(struct apply *apply, struct slice scope, const struct selector *selector);
/* Replaces barrier_open() if the same command ends further grants. The command must then call barrier_finish(). */
void barrier_begin_grant(struct apply *apply, uint32_t slot, struct slice scope);
/* The bulk revocation with that id is over, after barrier_announce(): its points must receive the present revision.
 * Without any points it is done. */
void barrier_finish(struct apply *apply, uint64_t id, uint64_t grants);

/* At the end of a LOCK, after barrier_announce(): the barrier of its event. `scope` is not empty. */
void barrier_open_scope(struct apply *apply, struct slice scope, const struct selector *selector);

/* A receipt ENFORCED or FAILED of a registered point; ignored unless the barrier waits for it. A point that ends nothing
 * can't say ENFORCED: it is RECEIVED. */
void barrier_receive(struct apply *apply, const struct receipt *receipt, uint32_t point);
/* Gives the receipt LAPSED or LEFT of the point to all open barriers that wait for it. */
void barriers_give_up(struct apply *apply, uint32_t point, enum receipt_level level);
/* Drops barriers that are past their retention, at most `max`. */
void barriers_evict(struct store *store, uint32_t max, int64_t now_ms);

#endif
