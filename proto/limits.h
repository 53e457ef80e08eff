/* Limits that only proto/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_PROTO_LIMITS_H
#define LAPSE_PROTO_LIMITS_H

/* Maximum length of a label's key. */
#define LIMIT_LABEL_KEY 63
/* Maximum length of a label's value. */
#define LIMIT_LABEL_VALUE 255
/* Longest interval between two audit records of a grant that is in constant use. Such a grant produces 85 records a day
 * at each enforcement point. */
#define LIMIT_USE_PAUSE_MS_MAX (1024 * 1000)
/* Maximum number of identity provider accounts of one person. The store checks all of these accounts for each request
 * by that person. */
#define LIMIT_ACCOUNTS_PER_PERSON 32u
/* Maximum number of accounts that SCIM clients have disabled. At most half of them may be accounts that have never
 * logged in. The lock of a disabled person counts against this limit, not against LIMIT_LOCKS. */
#define LIMIT_LEAVERS 262144u
/* Maximum number of offboarded names. Their locks count against this limit, not against LIMIT_LOCKS. Every enforcement
 * point stores all of them. */
#define LIMIT_OFFBOARDINGS 262144u

#endif
