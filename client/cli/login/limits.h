/* Limits that only client/cli/login/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_CLI_LOGIN_LIMITS_H
#define LAPSE_CLIENT_CLI_LOGIN_LIMITS_H

/* Maximum number of node addresses that one login or renewal tries. */
#define LIMIT_LOGIN_TARGETS 32u
/* Maximum time that a client waits for one login port to confirm that its node has a quorum. It allows for an election
 * and for a DNS server that does not respond. */
#define LIMIT_LOGIN_PROBE_MS 15000
/* Maximum time for which a client that is logging in keeps retrying nodes that report that they have no quorum. */
#define LIMIT_LOGIN_ELECTION_MS 10000
/* Maximum time that a client waits for the response to a login or renewal. It includes the node's requests to the
 * OpenID provider. */
#define LIMIT_LOGIN_RESPONSE_MS 30000
/* Maximum time that `lapse logout` waits for the revocation of the refresh token, after the logout. */
#define LIMIT_LOGIN_REVOKE_MS 2000
/* Maximum number of times that a client sends one login or renewal request. */
#define LIMIT_LOGIN_SENDS 2

#endif
