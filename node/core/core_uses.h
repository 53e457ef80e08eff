/* The use of grants at this node: the checks that it allows for an enforcer.
 * They are counted in memory, and go into the log in batches (docs/design/audit.md#use-records). On the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_USES_H
#define LAPSE_NODE_CORE_CORE_USES_H

#include "node/core/core_call.h"

/* The check has been allowed by this grant. Counts it, unless its caller only asks. False: the node has begun to
 * record its last uses, so it must let nobody in. */
bool core_uses_count(struct core_call *call, const struct grant *grant) LAPSE_MUST_USE;
void core_uses_event(struct core *core, const struct store_event *event);
void core_uses_housekeep(struct core *core);
/* The node begins to stop: all is due at once from now on, while the others may still make a majority. */
void core_uses_hurry(struct core *core);
/* After that; no use is taken any more. Returns whether it is worth waiting for more to be recorded. */
bool core_uses_are_left(struct core *core);
/* Before the replica is closed. What is not recorded yet is lost. */
void core_uses_close(struct core *core);

#endif
