/* Limits of store/lifecycle/. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_LIFECYCLE_LIMITS_H
#define LAPSE_STORE_LIFECYCLE_LIMITS_H

#include "store/limits.h"

/* Maximum number of groups of one SCIM client. To delete a user, the store searches every group. */
#define LIMIT_SCIM_GROUPS 4096u
/* Maximum number of users or groups of one SCIM client that have the same externalId. */
#define LIMIT_SCIM_NAMESAKES 16u
/* Highest value of the lifecycle setting for how many people one SCIM client may disable within an hour without an
 * operator's confirmation. */
#define LIMIT_LEAVERS_MAX LIMIT_ACCOUNTS
/* Highest value of the lifecycle setting for how long a disabled person keeps roles and eligibility. */
#define LIMIT_LEAVERS_RETENTION_MS_MAX (366LL * 24 * 3600 * 1000)
/* Time window in which movers who lost access are counted, to decide whether further revocations need an operator's
 * confirmation. */
#define LIMIT_MOVERS_WINDOW_MS (3600LL * 1000)
/* Maximum number of movers that one hold (a mass revocation that awaits confirmation) lists. Further movers are not
 * listed, but they also keep their access until an operator confirms the hold. */
#define LIMIT_MOVERS_LISTED 8192u
/* Maximum number of movers' grants that one batch revokes. Each revocation opens a barrier, which examines all
 * enforcement points. */
#define LIMIT_MOVERS_BARRIERS 100u

#endif
