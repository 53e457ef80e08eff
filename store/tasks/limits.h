/* Limits of store/tasks/. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_STORE_TASKS_LIMITS_H
#define LAPSE_STORE_TASKS_LIMITS_H

#include "store/limits.h"

/* Once half of LIMIT_TASKS is used, only a requester with fewer tasks than this may start another, so that one
 * requester cannot exhaust the capacity. */
#define LIMIT_TASKS_FEW 8u
/* Maximum number of tasks that one name carries. Each of its requests examines all of them. */
#define LIMIT_TASKS_CARRIED 256u
/* Maximum number of one task's refusals that are written to the log. */
#define LIMIT_TASK_REFUSALS_RECORDED 100u
/* Default pause that follows the end of a task. */
#define LIMIT_TASK_PAUSE_MS_DEFAULT (3600 * 1000LL)
/* How long an ended task stays readable, unless its pause is longer. */
#define LIMIT_TASK_KEPT_MS (3600 * 1000LL)
/* Interval at which the store checks whether an exposure still names a task that has passed its retention. */
#define LIMIT_PINNED_TASK_MS (600LL * 1000)

#endif
