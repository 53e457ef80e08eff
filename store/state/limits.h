/* Limits that only store/state/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_STATE_LIMITS_H
#define LAPSE_STORE_STATE_LIMITS_H

/* Maximum number of one subject's grants that a request or check scans one by one. A subject with more grants gets a
 * search tree, which uses 68 bytes for each grant. */
#define LIMIT_SUBJECT_SCAN 1024u
/* How long an idempotency key is remembered. */
#define LIMIT_REQUEST_ID_WINDOW_MS (600LL * 1000)
/* Maximum number of users and groups of all SCIM clients. One client may use no more capacity than remains free, so a
 * single client gets half. */
#define LIMIT_SCIM_RESOURCES 262144u
/* Maximum number of group memberships of all SCIM clients. One client may use no more capacity than remains free. */
#define LIMIT_SCIM_MEMBERS 524288u

#endif
