/* Limits that only client/point/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_POINT_LIMITS_H
#define LAPSE_CLIENT_POINT_LIMITS_H

/* Maximum number of checks that wait for the cluster to count a use or to reach a revision. */
#define LIMIT_AGENT_WAITING 1024u
/* Maximum number of denials with the same reason that an enforcement point logs per 10 s. Further denials are only
 * counted. */
#define LIMIT_AGENT_DENIALS_LOGGED 10u

#endif
