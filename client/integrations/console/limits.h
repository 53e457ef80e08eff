/* Limits that only client/integrations/console/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_LIMITS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_LIMITS_H

/* Maximum number of connections to the console. Each browser has a stream and a few requests. */
#define LIMIT_CONSOLE_CONNECTIONS 4096u
/* Maximum number of idle or unauthenticated connections to the console. */
#define LIMIT_CONSOLE_UNAUTHENTICATED 1024u
/* Maximum memory of one connection to the console. */
#define LIMIT_CONSOLE_CONNECTION_BYTES (64u * 1024)
/* Idle timeout of a connection to the console. */
#define LIMIT_CONSOLE_IDLE_S 75u
/* Maximum number of users who are logged in to one console. Each user needs two threads. */
#define LIMIT_CONSOLE_SESSIONS 1000u
/* Maximum number of unfinished console logins of one browser. Each tab that was left at the OpenID issuer's page counts
 * as one. */
#define LIMIT_CONSOLE_ATTEMPTS 8u
/* Maximum size of the events that the console queues for a slow browser. It is enough for a snapshot of about 50,000
 * grants. */
#define LIMIT_CONSOLE_UNREAD_BYTES (64u * 1024 * 1024)
/* Maximum size of the recent events that the console keeps for browser tabs that connect later: several minutes of
 * events in a busy cluster. */
#define LIMIT_CONSOLE_RETAINED_BYTES (1024u * 1024)
/* Maximum number of web applications that the console lists. */
#define LIMIT_CONSOLE_APPLICATIONS 256u

#endif
