/* Limits that only client/integrations/console/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_LIMITS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_LIMITS_H

/* Maximum number of connections to the console. Each browser has a stream and a few requests. */
#define LIMIT_CONSOLE_CONNECTIONS 4096u
/* Maximum number of one user's concurrent requests and streams at a shared console: twice what a browser sends over
 * HTTP/2. Half of the console's connections would be more than a reverse proxy has by default. */
#define LIMIT_CONSOLE_SLOTS_PER_SUBJECT 256u
/* A request counts once more for each multiple of this size in its body, which bounds the memory and parsing time of
 * a user's requests. It is also the maximum body without a login, and a response of this size is always sent. */
#define LIMIT_CONSOLE_SLOT_BYTES (16u * 1024)
/* Memory for the unsent responses and the events of all users of a shared console. One user gets at most half. */
#define LIMIT_CONSOLE_OUTPUT_BYTES (512u * 1024 * 1024)
/* Send buffer of a connection to the console. The kernel would otherwise grow it to megabytes, outside any share. */
#define LIMIT_CONSOLE_SEND_BUFFER (128 * 1024)
/* The console raises its limit of file descriptors to this number, if the hard limit allows it. */
#define LIMIT_CONSOLE_DESCRIPTORS 65536u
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
