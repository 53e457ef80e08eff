/* Limits that only client/enforce/common/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_LIMITS_H
#define LAPSE_CLIENT_ENFORCE_COMMON_LIMITS_H

/* Maximum number of checks that wait for the cluster to count a use or to reach a revision. */
#define LIMIT_AGENT_WAITING 1024u
/* How many denials are logged for one reason in 10 s; the others are counted. */
#define LIMIT_AGENT_DENIALS_LOGGED 10u

#endif
