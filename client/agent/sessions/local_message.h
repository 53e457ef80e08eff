/* The protocol of the local socket. Each datagram holds one JSON object of at most LIMIT_LOCAL_MESSAGE bytes.
 *
 *   {"op": "check", "subject": ..., "resource": ..., "action": ..., and the other members of POST /v1/check}
 *       --> {"permit": true, "reason": "ALLOWS", "grant": ..., ...}
 *   {"op": "session_begin", as above, "description": ..., "end_processes": true, "grant": ...}
 *       --> the same. A permit also has "session", the session's ID, and "cgroup", which is true if it has a cgroup.
 *           Otherwise the requesting process must adopt orphans (PR_SET_CHILD_SUBREAPER)
 *   {"op": "session_end", "session": ..., "left": true if the process adopts orphans and has live children}
 *       --> {"ended": true}
 *   anything else                           --> {"error": "INVALID_ARGUMENT", "message": the next step}
 *
 * `grant` in session_begin names the grant whose use the preceding check has counted. These functions are pure. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_MESSAGE_H
#define LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_MESSAGE_H

#include "client/agent/http/decide.h"

#define LOCAL_SESSION_ID_SIZE 33 /* 32 hexadecimal digits */
#define LOCAL_GRANT_SIZE 27

enum local_op { LOCAL_CHECK, LOCAL_SESSION_BEGIN, LOCAL_SESSION_END };

struct local_request {
    enum local_op op;
    struct agent_check_request check;
    char grant[LOCAL_GRANT_SIZE];                    /* The grant whose use the preceding check has counted, or "". */
    char description[LIMIT_SESSION_DESCRIPTION + 1]; /* one line of UTF-8 */
    bool end_processes;
    char session[LOCAL_SESSION_ID_SIZE];
    bool left;
};

/* Parses a request. On failure, returns INVALID_ARGUMENT with the accepted values and leaves `request` unchanged. */
lapse_result local_request_parse(struct slice json, struct local_request *request,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Each of these returns a serialized response, which the caller frees. */
char *local_response_decision(const struct agent_response *response);
char *local_response_begun(const struct agent_response *response, const char *session, bool has_cgroup);
char *local_response_ended(void);
char *local_response_error(const struct lapse_error *error);

#endif
