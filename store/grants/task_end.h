/* Terminates tasks and revokes their grants.
 *
 * This module and bulk_revocations.h call each other: a task's grants are revoked by a bulk revocation, and a bulk
 * revocation terminates the tasks that it covers. */
#ifndef LAPSE_STORE_GRANTS_TASK_END_H
#define LAPSE_STORE_GRANTS_TASK_END_H

#include "store/changes/objects.h"

/* Revokes or completes the task that tasks_named() has found. All of its grants share one barrier, whose ID is the
 * outcome's revision. */
lapse_result tasks_apply_end(struct apply *apply, struct task *task) LAPSE_MUST_USE;
/* Emits the final event of the tasks that are marked as revoked ("stopped"), and revokes their grants, until about
 * `count` events have been emitted. Returns true if no stopped task is left. Do not call it between barrier_announce()
 * and the opening of that barrier. */
bool tasks_end_stopped(struct apply *apply, uint32_t count);
/* Validates tasks in a snapshot, terminates them when they expire, and removes them after the retention period. */
extern const struct object_module task_module;

#endif
