/* Calls that wait for a barrier: revocations and other changes, unless their `wait` is COMMITTED.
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
 * All functions except barrier_wait_abandon run on the core loop. */
#ifndef LAPSE_NODE_HANDLERS_BARRIER_WAIT_H
#define LAPSE_NODE_HANDLERS_BARRIER_WAIT_H

#include "node/calls/call.h"

struct barrier_tracker;
struct barrier_waits;
struct leases;

/* `tracker` must be the one to which `leases` reports. */
struct barrier_waits *barrier_waits_new(const struct core_context *context, struct leases *leases,
                                        struct barrier_tracker *tracker);
/* Fails all waiting calls because this node has lost its quorum. */
void barrier_waits_refuse(struct barrier_waits *waits);
/* Fails all waiting calls with UNAVAILABLE because the node is stopping. Later calls that would wait fail likewise. */
void barrier_waits_end(struct barrier_waits *waits);
void barrier_waits_free(struct barrier_waits *waits);

/* Each function handles a command that this node has applied, and completes its call now or after the wait. The
 * responses are a MutationResponse, a BulkRevokeResponse and a ChangeResponse. An `on_success` that is not NULL runs
 * instead of a successful response. */
void barrier_wait_on_mutation(struct core_call *call, const struct store_outcome *outcome);
void barrier_wait_on_bulk_revocation(struct core_call *call, const struct store_outcome *outcome,
                                     core_step *on_success);
void barrier_wait_on_change(struct core_call *call, const struct store_outcome *outcome);
/* Waits until a barrier reaches the call's wait level, and then runs `on_success`, possibly before this function
 * returns. Any other result completes the call with an error. */
void barrier_wait_for(struct core_call *call, uint64_t barrier, core_step *on_success);
/* Cancels the wait of a call whose `is_abandoned` is set. Any thread. */
void barrier_wait_abandon(struct core_call *call);

/* The inputs that change the state of barriers: events and a replaced store. The tracker marks progress itself. */
void barrier_waits_on_event(struct barrier_waits *waits, const struct store_event *event);
void barrier_waits_on_store_replaced(struct barrier_waits *waits);

/* Completes the calls whose outcome is known. Call it at the end of an iteration. */
void barrier_waits_flush(struct barrier_waits *waits);
int64_t barrier_waits_next_due_us(const struct barrier_waits *waits);

#endif
