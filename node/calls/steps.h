/* The functions with which an operation's steps (ops.h) read the cluster, write to it, and complete their call. They
 * run on the core loop. */
#ifndef LAPSE_NODE_CALLS_STEPS_H
#define LAPSE_NODE_CALLS_STEPS_H

#include "node/calls/call.h"
#include "node/context/context.h"
#include "node/limits.h"

static inline const struct store *core_call_store(const struct core_call *call)
{
    return context_store(call->context);
}
/* Returns the caller's roles in the store as it is now. */
uint32_t core_call_roles(const struct core_call *call);
/* Authorizes the caller and runs the operation's `begin`, with `call->time_ms` as the current cluster time. */
void core_call_run_now(struct core_call *call);
/* Like core_call_run_now, for a call that has waited. It advances `call->time_ms` first. */
void core_call_run_again(struct core_call *call);

/* core_call_respond is the only function that returns a call to its edge. core_call_refuse and core_call_finish fill in
 * the response and then call it. `encoded` is the encoder's result. Do not access the call afterwards, because another
 * thread may have freed it. */
void core_call_respond(struct core_call *call);
void core_call_refuse(struct core_call *call, enum lapse_code code, const char *message);
void core_call_finish(struct core_call *call, lapse_result encoded);

/* Writes the call's command as `principal`, or as the cluster itself if `principal` is empty. */
void core_call_write_as(struct core_call *call, struct slice principal);
/* Sets `call->error` to the outcome of the call's write. A write that only the leader may append fails with UNAVAILABLE
 * after a leader change, so that the client retries it. */
void core_call_set_outcome(struct core_call *call, const struct store_outcome *outcome);
/* Returns the timeout for the call's next step, which is at least 1 ms. */
int64_t core_call_remaining_ms(const struct core_call *call);
/* The `check_caller` function for a call's proposal, whose owner must be the call. */
enum replica_caller core_call_check_caller(struct replica_write *proposal);

#endif
