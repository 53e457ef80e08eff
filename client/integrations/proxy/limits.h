/* Limits that only client/integrations/proxy/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_LIMITS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_LIMITS_H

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
/* Maximum number of users' concurrent logins as one role. One user gets at most half of them. */
#define LIMIT_PROXY_LOGINS 8u
/* Timeout for each step of a login at one address. */
#define LIMIT_PROXY_CONNECT_MS 5000
/* Timeout for a statement that the proxy runs as a role of users. */
#define LIMIT_PROXY_STATEMENT_MS 10000
/* Timeout for a login that resets a role's settings or rolls back its prepared transactions. The server validates the
 * settings during each login, and a user can store a gigabyte in them. */
#define LIMIT_PROXY_SLOW_CONNECT_MS (600 * 1000)
/* Timeout for a statement after such a login. */
#define LIMIT_PROXY_SLOW_STATEMENT_MS 60000
/* Maximum stored size of the settings of an action's role that are passed on to session roles. */
#define LIMIT_ROLE_SETTINGS_BYTES (8u * 1024)
/* Maximum number of objects that the proxy takes from an unused session role. One transaction locks all of them. */
#define LIMIT_SESSION_ROLE_OBJECTS 1000u
/* Number of one user's unused session roles with objects, at which the proxy rejects that user's logins for the action.
 * From PostgreSQL 16, each role slows down the control role's statements. */
#define LIMIT_SESSION_ROLES_LEFT 32u
/* The same number for all of the user's unused session roles. Another user can keep these from being dropped, so the
 * limit applies only when the roles would otherwise slow down all logins. */
#define LIMIT_SESSION_ROLES_UNUSED 1000u
/* Maximum number of session roles that one user's session may lock, which keeps them from being dropped. */
#define LIMIT_SESSION_ROLES_LOCKED 32u
/* Time after which a session yields the loop to other users, at the end of its current message or line. */
#define LIMIT_PROXY_SLICE_US 500
/* Time that all sessions together get in one iteration of the loop for new input, and again for deferred work. */
#define LIMIT_PROXY_ITERATION_US 4000
/* Rate at which one user may add to the statement logs of a file system. */
#define LIMIT_STATEMENTS_BYTES_PER_S (2 * 1024 * 1024)
/* Amount by which a user may exceed that rate. */
#define LIMIT_STATEMENTS_BURST_BYTES (8 * 1024 * 1024)
/* Length of the first part of each line, which counts less against that rate. */
#define LIMIT_STATEMENTS_SHORT_BYTES 512
/* Divisor for that part. It lets one user run about as many short statements as the loop can relay. */
#define LIMIT_STATEMENTS_SHORT_DIVISOR 16
/* Highest default for the free space below which the proxy refuses statements. It leaves PostgreSQL four times its
 * default `max_wal_size`. The default is a tenth of a smaller file system. */
#define LIMIT_STATEMENTS_FLOOR_BYTES (4ull * 1024 * 1024 * 1024)
/* Highest default for the size at which a statement log is rotated. The default is a fiftieth of a smaller file
 * system. */
#define LIMIT_STATEMENTS_FILE_BYTES (1024u * 1024 * 1024)
/* Disk space that a statement log keeps allocated for running statements: about 700 short lines. */
#define LIMIT_STATEMENTS_ALLOCATED_BYTES (256 * 1024)
/* Maximum size of the lines that wait in memory while a statement log cannot be written. Further lines are counted as
 * lost. */
#define LIMIT_STATEMENTS_BACKLOG_BYTES (64u * 1024 * 1024)
/* Time after which the bytes that a user has added to the statement logs count half, when the proxy chooses the users
 * to refuse first. */
#define LIMIT_STATEMENTS_DECAY_MS (3600 * 1000)
/* Maximum number of refused statements that can cause an error in the server's log after a session's last admitted
 * statement. The proxy terminates a session that would exceed it. */
#define LIMIT_STATEMENTS_SUBSTITUTES 16u
/* Depth up to which the statement log searches strings within strings for passwords. */
#define LIMIT_PG_STRING_DEPTH 16u

#endif
