/* Limits that only client/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_LIMITS_H
#define LAPSE_CLIENT_LIMITS_H

/* Interval at which an enforcement point sends an empty use report: 33 commands a second from 10,000 points. */
#define LIMIT_USE_QUIET_MS (300 * 1000)
/* Maximum size of the YAML file of a policy or its tests. It exceeds the stored size to allow for comments and a
 * thousand tests. */
#define LIMIT_YAML_FILE (512u * 1024)
/* One line of an export: an event's bytes in base64, and the event in JSON, where each byte may take six. */
#define LIMIT_AUDIT_LINE (1024u * 1024)
/* How many hashes a verifier remembers, for heads that come later than their records (40 bytes each). */
#define LIMIT_AUDIT_HASHES_KEPT 4096u
/* Heads from other sources that an export is compared with. */
#define LIMIT_AUDIT_HEADS 4096u
/* Timeout of one statement of a standing access scan. */
#define LIMIT_STANDING_STATEMENT_MS 10000u
/* Maximum number of names in a database's setting `expected`. */
#define LIMIT_STANDING_EXPECTED 64u
/* A probe's grants last no longer: longer ones are access like anybody's to whoever counts them. */
#define LIMIT_PROBE_GRANT_MS (10LL * 60 * 1000)
/* Maximum number of HTTP connections to the agent. A proxy's workers keep their connections open. */
#define LIMIT_AGENT_CONNECTIONS 4096u
/* Maximum memory of one HTTP connection to the agent. A certificate in a header takes 2 to 6 KiB. */
#define LIMIT_AGENT_CONNECTION_BYTES (32u * 1024)
/* Idle timeout of an HTTP connection to the agent. It exceeds that of nginx (60 s), so that the proxy closes the
 * connection. */
#define LIMIT_AGENT_IDLE_S 75u
/* Maximum size of a datagram on the agent's local socket. It holds a request with every field full. */
#define LIMIT_LOCAL_MESSAGE 4096u
/* Maximum number of databases of one provisioner, each with its own thread and connection. It equals the number of
 * patterns in a scope. */
#define LIMIT_PROVISIONER_DATABASES 8u
/* Maximum length of a name at a database server. PostgreSQL allows 63 bytes and MariaDB 128. */
#define LIMIT_PROVISIONER_NAME 128u
/* Maximum length of a name at a PostgreSQL server. */
#define LIMIT_DATABASE_NAME 63
/* Maximum number of actions that map to a role in one database. */
#define LIMIT_DATABASE_ROLES 16u
/* Maximum number of databases of one proxy. It equals the number of patterns in a scope. */
#define LIMIT_PROXY_DATABASES 8u

#endif
