/* Calls that wait for the revocations that their change of roles, eligibility, policies or accounts has caused.
 *
 *   change applied here --+--> nothing to wait for -------------------------------> response
 *                         '--> SEARCHING (store/side_effects.h) --no barrier left--> response
 *                                |  |  ^--the barrier has succeeded--.
 *                                |  '--next barrier--> barrier_wait.h +--> its error
 *                                |--a hold postpones the revocations---------------> ABORTED "HELD: ..."
 *                                '--timeout, or a barrier may be evicted-----------> DEADLINE_EXCEEDED "PENDING: ..."
 *
 * All functions run on the core loop. */
#ifndef LAPSE_NODE_HANDLERS_CHANGE_WAIT_H
#define LAPSE_NODE_HANDLERS_CHANGE_WAIT_H

#include "node/calls/call.h"

/* Each function handles a command that this node has applied, and completes its call now or after the wait. The
 * responses are a ChangeResponse and a CommitResponse. */
void change_wait_on_change(struct core_call *call, const struct store_outcome *outcome);
void change_wait_on_commit(struct core_call *call, const struct store_outcome *outcome);

/* Runs `resume` in the next flush, and schedules a flush for the boot time `due_us`. Fails the call with UNAVAILABLE
 * instead if the node is stopping or has no quorum. */
void change_wait_suspend(struct core_call *call, core_step *resume, int64_t due_us);

/* Continues the searches. Call it at the end of an iteration. */
void change_waits_flush(struct handlers *handlers);
/* Fails all searching calls with UNAVAILABLE. */
void change_waits_refuse(struct handlers *handlers);

#endif
