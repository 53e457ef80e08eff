/* Calls that wait for a barrier: Revoke and BulkRevoke with `wait`, and the progress of RevokeAndFollow.
 *
 *   revocation applied here --+--> nothing to wait for, or done already ----------------> answered
 *                             '--> WAITING --barrier done in the local store, or every
 *                                     |      point has received (RECEIVED), or progress
 *                                     |      to tell (FOLLOW)---------------------------> answered
 *                                     |--its time is over-------------------------------> answered PENDING
 *                                     '--it was abandoned-------------------------------> CANCELLED
 *
 * Results: OK; ABORTED "FAILED: ..." when a session could not be ended; ABORTED "NOT ENDED: ..." when points deny new
 * access but can't end what they had let in, or are gone without having ended it; DEADLINE_EXCEEDED "PENDING: ..." with
 * the names of the missing points, which the leader reports while a barrier is followed. A barrier that the store no
 * longer holds is answered PENDING, too: how it was enforced is not known any more.
 *
 * A follower of progress asks again and again with the same call (CORE_FOLLOW): it is answered when there is something
 * newer than the version it saw, with the latest state. Between two questions only the barrier's progress is kept for
 * it, for a short while.
 *
 * On the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_BARRIER_H
#define LAPSE_NODE_CORE_CORE_BARRIER_H

#include "node/core/core_internal.h"
#include "node/leases/lease_node.h"

void core_barriers_open(struct core *core);
/* No quorum answers this node: tells that to all waiting calls. */
void core_barriers_refuse(struct core *core);
/* The node stops: answers all waiting calls, and all that would wait from now on, with UNAVAILABLE. */
void core_barriers_end(struct core *core);
void core_barriers_free(struct core *core);

/* A revocation was applied here; its call is answered now or later. */
void core_barrier_committed(struct core_call *call, const struct store_outcome *outcome);
/* CORE_FOLLOW. */
void core_barrier_follow(struct core_call *call);

/* The inputs that change the state of barriers: events, a replaced store, and progress from the leader. */
void core_barriers_event(struct core *core, const struct store_event *event);
void core_barriers_replaced(struct core *core);
void core_barriers_progress(void *core, const struct lease_progress *progress);

/* At the end of an iteration: answers the calls whose outcome is known. */
void core_barriers_flush(struct core *core);
int64_t core_barriers_next_due_us(const struct core *core);

#endif
