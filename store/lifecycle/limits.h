/* Limits of store/lifecycle/. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_STORE_LIFECYCLE_LIMITS_H
#define LAPSE_STORE_LIFECYCLE_LIMITS_H

#include "store/limits.h"

/* Maximum number of groups of one SCIM client. Deleting a user searches each group. */
#define LIMIT_SCIM_GROUPS 4096u
/* Maximum number of users or groups of one SCIM client that have the same externalId. */
#define LIMIT_SCIM_NAMESAKES 16u
/* Maximum of the lifecycle setting for how many people one SCIM client may disable within an hour without
 * confirmation. */
#define LIMIT_LEAVERS_MAX LIMIT_ACCOUNTS
/* Maximum of the lifecycle setting for how long a disabled person keeps roles and eligibility. */
#define LIMIT_LEAVERS_KEPT_MS_MAX (366LL * 24 * 3600 * 1000)
/* How long a mover counts against the limit of movers. */
#define LIMIT_MOVERS_WINDOW_MS (3600LL * 1000)
/* Maximum number of people that one hold of movers lists. Further people are held too, and a confirmation revokes their
 * access. */
#define LIMIT_MOVERS_LISTED 8192u
/* Maximum number of movers' grants that one slice revokes, each with a barrier. Opening a barrier examines all
 * enforcement points. */
#define LIMIT_MOVERS_BARRIERS 100u

#endif
