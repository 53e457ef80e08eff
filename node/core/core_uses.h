/* Records the use of grants at this node, that is, the checks that it allows for an enforcer. Uses are counted in
 * memory and written to the log in batches (docs/design/audit.md#use-records). All functions run on the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_USES_H
#define LAPSE_NODE_CORE_CORE_USES_H

#include "node/core/core_call.h"

/* Counts a check that `grant` has allowed, unless the check is only informational. Returns false if the node is
 * shutting down and no longer counts uses, in which case the caller must not allow the access. */
bool core_uses_count(struct core_call *call, const struct grant *grant) LAPSE_MUST_USE;
void core_uses_event(struct core *core, const struct store_event *event);
void core_uses_housekeep(struct core *core);
/* Writes the pending counts of uses, and all later ones, without the usual batching delay. Call it when the shutdown
 * starts, while there may still be a quorum. */
void core_uses_flush_now(struct core *core);
/* Stops accepting uses. Returns whether unrecorded uses remain that are worth waiting for. Call it after
 * core_uses_flush_now. */
bool core_uses_are_left(struct core *core);
/* Discards unrecorded uses. Call it before the replica is closed. */
void core_uses_close(struct core *core);

#endif
