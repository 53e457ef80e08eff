/* Calls that wait for a barrier: revocations and other changes with `wait`.
 *
 *   revocation applied here --+--> nothing to wait for, or already complete ------------> response
 *                             '--> WAITING --barrier complete in the local store, or all
 *                                     |      points have received it (RECEIVED)-------> response
 *                                     |--timeout----------------------------------------> PENDING
 *                                     '--call abandoned---------------------------------> CANCELLED
 *
 * The results are:
 * - OK.
 * - ABORTED "FAILED: ..." if a session could not be terminated.
 * - ABORTED "NOT ENDED: ..." if points deny new access but cannot terminate existing sessions, or have disappeared
 *   without terminating them.
 * - DEADLINE_EXCEEDED "PENDING: ..." with the names of the missing points, which the leader reports to the nodes that
 *   have subscribed to the barrier's progress. A barrier that is no longer in the store is also PENDING, because its
 *   outcome is unknown.
 *
 * A subscription costs frames and timers on both nodes. A call that waits for ENFORCED therefore subscribes only when
 * its barrier is slow or its deadline is near. A call that waits for RECEIVED subscribes at once.
 *
 * All functions except core_barrier_abandon run on the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_BARRIER_H
#define LAPSE_NODE_CORE_CORE_BARRIER_H

#include "node/core/core_internal.h"
#include "node/leases/lease_node.h"

void core_barriers_open(struct core *core);
/* Fails all waiting calls because this node has lost its quorum. */
void core_barriers_refuse(struct core *core);
/* Fails all waiting calls with UNAVAILABLE because the node is stopping. Later calls that would wait fail likewise. */
void core_barriers_end(struct core *core);
void core_barriers_free(struct core *core);

/* Each function handles a command that this node has applied, and completes its call now or after the wait. The
 * responses are a MutationResponse, a BulkRevokeResponse, a ChangeResponse and a RevokeProgress. */
void core_barrier_on_mutation(struct core_call *call, const struct store_outcome *outcome);
void core_barrier_on_bulk_revocation(struct core_call *call, const struct store_outcome *outcome);
void core_barrier_on_change(struct core_call *call, const struct store_outcome *outcome);
void core_barrier_on_followed_revocation(struct core_call *call, const struct store_outcome *outcome);
/* Cancels the wait of a call whose `is_abandoned` is set. Any thread. */
void core_barrier_abandon(struct core_call *call);

/* The inputs that change the state of barriers: events, a replaced store, and progress from the leader. */
void core_barriers_event(struct core *core, const struct store_event *event);
void core_barriers_replaced(struct core *core);
void core_barriers_progress(void *core, const struct lease_progress *progress);

/* Completes the calls whose outcome is known. Call it at the end of an iteration. */
void core_barriers_flush(struct core *core);
int64_t core_barriers_next_due_us(const struct core *core);

#endif
