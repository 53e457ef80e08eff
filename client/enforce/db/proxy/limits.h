/* Limits that only client/enforce/db/proxy/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_LIMITS_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_LIMITS_H

/* Maximum length of the value of a PostgreSQL setting in the proxy's configuration. */
#define LIMIT_DATABASE_SETTING 255
/* Maximum number of PostgreSQL settings that can be configured for one database of the proxy. */
#define LIMIT_PROXY_SETTINGS 32u
/* Highest connection limit that can be configured for the proxy. */
#define LIMIT_PROXY_CONNECTIONS 20000u
/* Default limit of the proxy's connections. */
#define LIMIT_PROXY_CONNECTIONS_DEFAULT 2000u
/* Default limit of one person's connections to one database. */
#define LIMIT_PROXY_PERSON_CONNECTIONS_DEFAULT 20u
/* Maximum number of concurrent logins of the proxy at one server. */
#define LIMIT_PROXY_LOGINS 8u
/* Maximum number of bytes that one person's statements may add to a database's statement log in a burst: about 100,000
 * short statements. */
#define LIMIT_STATEMENTS_BYTES (32 * 1024 * 1024)
/* Sustained rate at which one person may write to a database's statement log: 22 GB a day. */
#define LIMIT_STATEMENTS_BYTES_PER_SECOND (256 * 1000)

#endif
