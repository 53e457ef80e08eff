/* Limits of store/tasks/. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_TASKS_LIMITS_H
#define LAPSE_STORE_TASKS_LIMITS_H

#include "store/limits.h"

/* Once half of LIMIT_TASKS is used, only a requester with fewer tasks than this may start another, so that one
 * requester cannot exhaust the capacity. */
#define LIMIT_TASKS_FEW 8u
/* Maximum number of tasks of which one principal is the AI agent or a helper. The store examines all of these tasks for
 * each request by that principal. */
#define LIMIT_TASKS_CARRIED 256u
/* Maximum number of denials in one task that are written to the Raft log. */
#define LIMIT_TASK_REFUSALS_RECORDED 100u
/* Default of a task budget's `pause`, which is the time after the end of a task during which the same AI agent needs
 * manual approval for a new task. */
#define LIMIT_TASK_PAUSE_MS_DEFAULT (3600 * 1000LL)
/* How long a task stays readable after it has ended. If the `pause` of the task's budget is longer, the task stays
 * readable for that time. */
#define LIMIT_TASK_RETENTION_MS (3600 * 1000LL)
/* Interval at which the store checks whether it can remove an ended task that it retains only because an exposure
 * refers to it, or may come to do so. */
#define LIMIT_PINNED_TASK_MS (600LL * 1000)
/* Maximum number of an ended task's grants that the store compares with the settled revision. A task with more stored
 * grants is kept until they are removed. */
#define LIMIT_TASK_SETTLED_SCAN 64u

#endif
