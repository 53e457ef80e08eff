/* Limits of store/identity/. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_IDENTITY_LIMITS_H
#define LAPSE_STORE_IDENTITY_LIMITS_H

#include "store/limits.h"

/* Maximum duration of a lock that has an expiry. */
#define LIMIT_LOCK_MS_MAX (366LL * 24 * 3600 * 1000)
/* Maximum number of active logins of one person. */
#define LIMIT_LOGINS_PER_PERSON 32u
/* Maximum number of active logins of one workload. Each running job of the workload may have its own login. */
#define LIMIT_LOGINS_PER_WORKLOAD 4096u
/* Maximum number of stored logins of one person or workload, including terminated logins, as a multiple of its limit of
 * active logins. */
#define LIMIT_LOGINS_ENDED 4u
/* Time within which a user must complete a single sign-on login after using a CA-issued certificate to start linking
 * that account to their name. */
#define LIMIT_ACCOUNT_EXPECTED_MS (15LL * 60 * 1000)

#endif
