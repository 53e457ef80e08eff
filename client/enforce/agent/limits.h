/* Limits that only client/enforce/agent/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_LIMITS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_LIMITS_H

/* Maximum number of headers in a request to the agent. */
#define LIMIT_AGENT_HEADERS 128u
/* Maximum size of the body of a request to the agent. */
#define LIMIT_AGENT_BODY (16u * 1024)
/* Maximum number of the agent's mappings. */
#define LIMIT_AGENT_MAPS 256u
/* Maximum number of pieces in one template of a mapping. */
#define LIMIT_AGENT_PIECES 16u
/* Maximum number of HTTP methods, and separately of actions, in one mapping. */
#define LIMIT_AGENT_ACTIONS 16u
/* Maximum length of a mapping's template. It fits on one configuration line. */
#define LIMIT_AGENT_TEMPLATE 512u
/* Maximum length of a request's decoded path. It exceeds the limit of a resource, because a path that is too long to
 * become a resource must still be matched. */
#define LIMIT_AGENT_PATH 4096u
/* Timeout of a check that waits for the cluster. */
#define LIMIT_AGENT_WAIT_MS 5000u
/* Number of the agent's threads for checks that wait for the cluster. */
#define LIMIT_AGENT_WORKERS 8u
/* Maximum number of clients of the agent's local socket. PAM disconnects after each check, so few are connected at
 * once. */
#define LIMIT_LOCAL_CLIENTS 256u
/* Idle timeout of a client of the agent's local socket. */
#define LIMIT_LOCAL_IDLE_MS 10000u
/* Maximum number of sessions that are reported on the agent's local socket. A search scans all of them. */
#define LIMIT_LOCAL_SESSIONS 4096u
/* Maximum number of sessions of one subject. Leftover programs count long after their grant, and must not lock other
 * users out. */
#define LIMIT_LOCAL_SESSIONS_PER_SUBJECT 512u
/* Maximum number of user ids that may be configured as callers of the agent. */
#define LIMIT_LOCAL_UIDS 8u
/* Maximum number of ports on which the agent may close connections. They belong to one proxy. */
#define LIMIT_AGENT_PORTS 16u
/* Maximum number of grants in use on one HTTP/2 connection at a time. A browser needs a few. Further requests count as
 * requests without a known connection. */
#define LIMIT_AGENT_TIES 256u
/* Maximum number of subflows of a Multipath TCP connection that one attempt closes. The next attempt closes the
 * rest. */
#define LIMIT_AGENT_SUBFLOWS 16u
/* Maximum number of programs on one machine that report their connections to the agent. */
#define LIMIT_AGENT_PROGRAMS 64u
/* Maximum number of connections that one program reports. They are sessions of one enforcement point, so this is a
 * quarter of LIMIT_SESSIONS_PER_POINT. */
#define LIMIT_PROGRAM_CONNECTIONS 16384u
/* Maximum length of the name of a program's connection. Receipts and records show it after the program's name. */
#define LIMIT_PROGRAM_CONNECTION_NAME 128

#endif
