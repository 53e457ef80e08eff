/* Builds the error messages about a barrier. Each lists the names of the points before the advice, because an operator
 * needs the names first. */
#ifndef LAPSE_NODE_HANDLERS_BARRIER_RESPONSE_H
#define LAPSE_NODE_HANDLERS_BARRIER_RESPONSE_H

#include "node/calls/call.h"
#include "node/points/barrier_tracker.h"

/* Each of these functions sets call->error. `barrier` comes from the store, and `tracked` may be NULL. */
void barrier_respond_exposed(struct core_call *call, const struct barrier *barrier);
void barrier_respond_pending(struct core_call *call, const struct barrier *barrier,
                             const struct tracked_barrier *tracked, int64_t now_us);
void barrier_respond_untracked(struct core_call *call);
void barrier_respond_forgotten(struct core_call *call);
void barrier_respond_too_many(struct core_call *call);

/* Returns true if an exposure of the kind EXPOSURE_OBSERVED affects the barrier `id`, so that the barrier does not even
 * prevent new access. */
bool barrier_is_observed(const struct store *store, uint64_t id);

#endif
