/* Limits that only client/lib/guard/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_LIB_GUARD_LIMITS_H
#define LAPSE_CLIENT_LIB_GUARD_LIMITS_H

/* Maximum number of open sessions in a guard, including unrecorded sessions (about 500 bytes each). */
#define LIMIT_GUARD_SESSIONS 1048576u
/* Number of resources for which a guard keeps abandoned sessions under one active grant. One further session represents
 * all other resources. */
#define LIMIT_GUARD_ABANDONED_PER_GRANT 16u
/* Maximum number of session reports that await their result on a stream. It is below what a node queues. */
#define LIMIT_GUARD_REPORTS_IN_FLIGHT 256u
/* Default for the maximum number of grants in a guard's cache (about 400 bytes each). */
#define LIMIT_GUARD_GRANTS_DEFAULT 1000000u
/* Maximum number of concurrent lapse_guard_use calls that wait for the cluster in one guard. */
#define LIMIT_GUARD_USES 1024u
/* Maximum number of grants whose uses a guard counts in thread-local memory (16 bytes for each grant and thread). */
#define LIMIT_GUARD_BUSY_GRANTS 4096u
/* Number of uses between two collections after which a grant is counted in thread-local memory. */
#define LIMIT_GUARD_BUSY_USES 256u
/* Maximum number of messages that a point sends per second, with bursts of a tenth of that. It is well below the rate
 * that a node accepts on one stream. */
#define LIMIT_GUARD_MESSAGES_PER_SECOND 4000u
/* Maximum number of unreported refusals in one of a guard's sets. */
#define LIMIT_GUARD_REFUSALS_PER_SET 8u

#endif
