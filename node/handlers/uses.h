/* Records the use of grants at this node, that is, the checks that it allows for an enforcer. Uses are counted in
 * memory and written to the log in batches (docs/design/audit.md#use-records). All functions run on the core loop. */
#ifndef LAPSE_NODE_HANDLERS_USES_H
#define LAPSE_NODE_HANDLERS_USES_H

#include "node/calls/call.h"

struct uses;

struct uses *uses_new(const struct core_context *context);
/* Counts a check that `grant` has allowed, unless the check is only informational. Returns false if the node is
 * shutting down and no longer counts uses, in which case the caller must not allow the access. */
bool uses_count(struct uses *uses, struct core_call *call, const struct grant *grant) LAPSE_MUST_USE;
void uses_on_event(struct uses *uses, const struct store_event *event);
void uses_housekeep(struct uses *uses);
/* Writes the pending counts of uses, and all later ones, without the usual batching delay. Call it when the shutdown
 * starts, while there may still be a quorum. */
void uses_flush_now(struct uses *uses);
/* Stops accepting uses. Returns whether unrecorded uses remain that are worth waiting for. Call it after
 * uses_flush_now. */
bool uses_are_left(struct uses *uses);
/* Cancels the write in progress. Call it before the replica is closed. Unrecorded uses are lost. */
void uses_close(struct uses *uses);
void uses_free(struct uses *uses);

#endif
