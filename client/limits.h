/* Limits that only client/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_LIMITS_H
#define LAPSE_CLIENT_LIMITS_H

/* Interval at which an idle enforcement point reports that no grant was used. With 10,000 points, these reports cause
 * 33 commands a second. */
#define LIMIT_USE_QUIET_MS (300 * 1000)
/* Maximum size of the YAML file of a policy or its tests. It exceeds the maximum size of a stored policy, to allow for
 * comments and a thousand tests. */
#define LIMIT_YAML_FILE (512u * 1024)
/* Maximum length of one line of an audit export. A line holds an event both in base64 and in JSON, where an escaped
 * byte may take six bytes. */
#define LIMIT_AUDIT_LINE (1024u * 1024)
/* Number of recent record hashes (40 bytes each) that the verifier of an audit export remembers, to check a signed head
 * that appears after its record. */
#define LIMIT_AUDIT_HASHES_RETAINED 4096u
/* Maximum number of signed heads, such as those passed with --head, that the verifier of an audit export keeps until it
 * has read their records. */
#define LIMIT_AUDIT_HEADS 4096u
/* Timeout of one statement of a standing access scan. */
#define LIMIT_STANDING_STATEMENT_MS 10000u
/* Maximum number of accounts in a database's setting `expected`, which lists the accounts whose standing access is
 * intended. */
#define LIMIT_STANDING_EXPECTED 64u
/* Maximum duration of a grant that reports attribute to `lapse probe`. A prober's longer grants are reported as
 * ordinary access. */
#define LIMIT_PROBE_GRANT_MS (10LL * 60 * 1000)
/* Maximum number of HTTP connections to the agent. A proxy's workers keep their connections open. */
#define LIMIT_AGENT_CONNECTIONS 4096u
/* Maximum memory of one HTTP connection to the agent. A certificate in a header takes 2 to 6 KiB. */
#define LIMIT_AGENT_CONNECTION_BYTES (32u * 1024)
/* Idle timeout of an HTTP connection to the agent. It exceeds that of nginx (60 s), so that the proxy closes the
 * connection. */
#define LIMIT_AGENT_IDLE_S 75u
/* Maximum size of a datagram on the agent's local socket. A request with every field at its maximum length fits. */
#define LIMIT_LOCAL_MESSAGE 4096u
/* Maximum length of a name at a PostgreSQL server. */
#define LIMIT_DATABASE_NAME 63
/* Maximum number of actions that map to a role in one database. */
#define LIMIT_DATABASE_ROLES 16u
/* Maximum number of databases of one proxy. It equals LIMIT_SCOPE_PATTERNS, the maximum number of patterns in a
 * scope. */
#define LIMIT_PROXY_DATABASES 8u

#endif
