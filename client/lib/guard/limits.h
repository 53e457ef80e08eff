/* Limits that only client/lib/guard/ uses. docs/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_LIB_GUARD_LIMITS_H
#define LAPSE_CLIENT_LIB_GUARD_LIMITS_H

/* Open sessions in one process, including those that the cluster isn't told of: about 500 bytes each. */
#define LIMIT_GUARD_SESSIONS 1048576u
/* Number of resources for which a guard keeps abandoned sessions under one active grant. One further session represents
 * all other resources. */
#define LIMIT_GUARD_ABANDONED_PER_GRANT 16u
/* Maximum number of session reports that await their result on a stream. It is below what a node queues. */
#define LIMIT_GUARD_REPORTS_IN_FLIGHT 256u
/* The size of a guard's cache, unless its application sets another bound: about 400 bytes each. */
#define LIMIT_GUARD_GRANTS_DEFAULT 1000000u
/* Calls of lapse_guard_use that wait for the cluster at once in one process. */
#define LIMIT_GUARD_USES 1024u
/* Maximum number of grants whose uses a guard counts in thread-local memory (16 bytes for each grant and thread). */
#define LIMIT_GUARD_BUSY_GRANTS 4096u
/* Number of uses between two collections after which a grant is counted in thread-local memory. */
#define LIMIT_GUARD_BUSY_USES 256u
/* How many messages a point sends in a second, well below what a node accepts from one stream, and at once as many as
 * gather in 100 ms. */
#define LIMIT_GUARD_MESSAGES_PER_SECOND 4000u
/* Maximum number of unreported refusals in one of a guard's sets. */
#define LIMIT_GUARD_REFUSALS_PER_SET 8u

#endif
