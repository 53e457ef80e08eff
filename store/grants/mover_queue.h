/* The queue of principals whose grants must be re-evaluated because their groups, roles or eligibility have changed.
 * store/lifecycle/movers.c processes the queue and describes its objects. */
#ifndef LAPSE_STORE_GRANTS_MOVER_QUEUE_H
#define LAPSE_STORE_GRANTS_MOVER_QUEUE_H

#include "proto/model.h"
#include "store/state/apply.h"

/* Names of the queue's objects: the state of the current round of re-evaluating grants, a timer that requests another
 * round, and the prefix of queued people. */
#define MOVERS_WORK slice_str("work")
#define MOVERS_AGAIN slice_str("again")
#define MOVERS_QUEUED slice_str("queued")

/* A buffer for the name of an OBJECT_MOVER. */
struct mover_name {
    char buf[LIMIT_OBJECT_NAME];
};

/* Writes "WORD FIRST SECOND" to `name` and returns it. `second` may be empty. */
struct slice movers_name(struct mover_name *name, struct slice word, struct slice first, struct slice second);
/* Decodes the object with this name. Returns false and zeroes `value` if there is none. */
bool movers_get(const struct store *store, struct slice name, struct movers_work *value);
/* Stores an object without an event. Does not use store->scratch. */
void movers_put(struct store *store, struct slice name, const struct movers_work *value, int64_t due_ms);
/* Removes the object of this kind at position `i`, without an event. */
void movers_remove_at(struct store *store, enum object_kind kind, uint32_t i);
/* Removes all OBJECT_MOVER objects whose names start with `word` and a space. */
void movers_remove_all(struct store *store, struct slice word);
/* Returns true if the pending mass revocation (hold) with this name affects movers rather than leavers. */
bool movers_is_own_hold(struct slice cause);
/* Requests a re-evaluation of all grants. */
void movers_request_round(struct store *store);
/* Returns true if the person has requested grants for other subjects. No index lists those grants. */
bool movers_requests_for_others(const struct store *store, struct slice person);
/* Queues `member` (a principal, prefix or group) because the command changes its groups, roles or eligibility. Call
 * this function also when permissions are added, because that may make a pending mass revocation unnecessary. The
 * function emits no event and does not use store->scratch. The next ADVANCE, which is due immediately, revokes the
 * grants that are no longer allowed. */
void movers_lost(struct apply *apply, struct slice member);
/* Called after the grant in `slot` was terminated early. Requests another re-evaluation of grants if a pending mass
 * revocation lists the grant's subject or requester. Does not use store->scratch. */
void movers_ended(struct apply *apply, uint32_t slot);
/* Moves the scan past a grant that is about to be removed from the store. */
void movers_forget(struct store *store, uint32_t slot);

#endif
