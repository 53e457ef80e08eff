/* Limits that only proto/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_PROTO_LIMITS_H
#define LAPSE_PROTO_LIMITS_H

/* Maximum length of a label's key. */
#define LIMIT_LABEL_KEY 63
/* Maximum length of a label's value. */
#define LIMIT_LABEL_VALUE 255
/* Longest interval between two records of a grant's use. A grant in constant use has 85 records a day at each
 * enforcement point. */
#define LIMIT_USE_PAUSE_MS_MAX (1024 * 1000)
/* Maximum number of accounts of one person. Each request by that person checks all of them. */
#define LIMIT_ACCOUNTS_PER_PERSON 32u
/* Maximum number of disabled accounts. At most half of them may be accounts that have never logged in. The lock
 * of a disabled person counts against this limit, not against LIMIT_LOCKS. */
#define LIMIT_LEAVERS 262144u

#endif
