/* Declarations shared by the files of the core. core.c handles sessions, limits and the guard's terminations. call.c
 * handles the AI agent's side of a call, and from_server.c handles the server's messages. offered.c looks up names in
 * the server's lists, and retained.c ties a server process to the grants of its completed calls. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_CORE_INTERNAL_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_CORE_INTERNAL_H

#include <sys/queue.h>

#include "base/async_notify.h"
#include "base/hash_table.h"
#include "client/integrations/mcp/core.h"

/* The states of a call:
 *
 *                             .--a list's result--> LISTING
 *                             |--the server needs another round--> REPEATING --the client retries--.
 *   AUTHORIZING --permit--> RUNNING <--------------------------------------------------------------'
 *                             |--the AI agent cancels--> CANCELLED
 *                             |                             |
 *                             '--it loses access-------> STOPPING
 *
 * A call can finish in any state. The back end reports when it has given up on a CANCELLED or STOPPING call. CANCELLED
 * and REPEATING last at most LIMIT_MCP_CANCELLED_MS. */
enum call_state { CALL_AUTHORIZING, CALL_RUNNING, CALL_LISTING, CALL_REPEATING, CALL_CANCELLED, CALL_STOPPING };

/* How a STOPPING call at a URL has been reported as possibly running. */
enum call_report {
    REPORT_NONE,
    REPORT_RESOLVABLE, /* Its guard sessions are open, so a late result resolves their exposures. */
    REPORT_FINAL,      /* Its guard sessions are closed. */
};

struct mcp_call {
    struct mcp_session *session;
    TAILQ_ENTRY(mcp_call) in_session;
    UT_hash_handle hh;
    /* Identifies the call in the guard's sessions. It replaces a pointer, because the guard's callback may arrive after
     * the call is freed. */
    uintptr_t serial;
    json_int_t number; /* The call's request ID and progress token on the server. */
    enum call_state state;
    int64_t since_ms;  /* When the call entered its current state. */
    int64_t report_ms; /* When the call is reported as possibly running; 0 if no report is due. */
    enum call_report report;
    struct mcp_agent agent;
    struct mcp_message request; /* The request as it is sent to the server, except that `id` is the AI agent's. */
    json_t *progress_token;     /* The AI agent's progress token, or NULL if it requested no progress notifications. */
    json_t *arguments;          /* The arguments as they were received, by which a retry is recognized. */
    json_t *list;               /* LISTING: the server's response */
    uint32_t rounds;
    size_t held;
    void *route;
    bool awaited;      /* The front end is waiting for the call's response. */
    bool sent;         /* The call was passed to the back end, which still tracks it. */
    bool access_ended; /* The call has lost access, so a revocation may be waiting for its outcome. */
    bool has_run;      /* The current server process has run the call, which may continue or have left a job. */
    struct mcp_authz *authz;
    bool has_permit; /* `authz` holds guard sessions. False if the call needs no grant or is not permitted yet. */
    /* If the gateway has sent this request to look up a name (offered.c): the serial of the call that waits for the
     * result, and the page's number. */
    uintptr_t lookup_for;
    uint32_t lookup_page;
    void *data;
};

/* A request from the server to which the AI agent has not responded. */
struct server_request {
    json_int_t number; /* The request's ID as sent to the AI agent. */
    json_t *id;        /* The server's own ID for the request. */
    uintptr_t call;    /* Serial of the call that caused the request, or 0. */
};

/* The combined usage of one subject's sessions. */
struct subject_usage {
    LIST_ENTRY(subject_usage) entry;
    char subject[LIMIT_PRINCIPAL + 1];
    uint32_t refs; /* Number of sessions, including closed ones. */
    uint32_t sessions, calls;
    size_t bytes, held; /* Bytes of requests, and of incomplete responses. */
};

struct mcp_session {
    struct mcp_core *core;
    TAILQ_ENTRY(mcp_session) entry;
    struct subject_usage *share;
    struct mcp_agent agent;
    const struct mcp_front_ops *front; /* NULL if the session is closed. */
    void *owner;
    void *link;
    bool linked; /* The back end has opened `link`, and not closed it. */
    bool gone;
    bool is_admitted; /* The session's AI agent has, or may request, a grant on this server. */
    enum mcp_presence presence;
    bool initialized; /* notifications/initialized has been sent to the server. */
    /* A call that has lost access may still be running in this session. Any server message that names no call could be
     * output of that call. */
    bool may_have_stale_call;
    const char *version;
    TAILQ_HEAD(, mcp_call) calls; /* the newest first */
    struct mcp_retained retained;
    LIST_ENTRY(mcp_session) in_retaining; /* Linked while `retained` is not empty. */
    int64_t retained_at_ms;               /* When the last completed call was added to `retained`. */
    uint32_t n_unfinished;                /* Number of cancelled calls in `retained`, which have no outcome yet. */
    struct server_request *server_requests;
    uint32_t n_server_requests, server_requests_capacity;
};

struct ending;
struct mcp_core {
    struct mcp_core_options options;
    TAILQ_HEAD(, mcp_session) open, closed;
    LIST_HEAD(, mcp_session) retaining;
    LIST_HEAD(, subject_usage) shares;
    struct mcp_call *calls; /* Hash table by serial. */
    uintptr_t serial;
    json_int_t number;
    bool stopping;
    void (*stopped)(void *arg);
    void *stopped_arg;
    uv_timer_t report_timer;    /* Runs until the earliest mcp_call.report_ms. */
    struct async_notify notify; /* Signals pending terminations or closed sessions. */
    pthread_mutex_t lock;       /* Protects the next two members. */
    STAILQ_HEAD(ending_queue, ending) endings;
    bool is_notify_closed; /* `notify` is closed */
    _Atomic(uint32_t) n_sessions, n_calls;
    _Atomic(uint64_t) verdicts[LAPSE_TOOL_CALL_CANCEL_REQUESTED + 1], calls_refused, messages_refused, messages_dropped;
};

/* --- core.c ------------------------------------------------------------------------------------------------------- */

struct mcp_call *mcp_core_find_call(struct mcp_core *core, uintptr_t serial);
/* Sends a message to the server. `call` is its call, or NULL if it is not a request. */
void mcp_session_send(struct mcp_session *session, struct mcp_call *call, const json_t *message);

/* --- call.c ------------------------------------------------------------------------------------------------------- */

/* Sends a request that the gateway itself has created. No AI agent receives the response. Returns NULL if a limit is
 * reached. */
struct mcp_call *mcp_call_send_own(struct mcp_session *session, const struct mcp_agent *agent,
                                   const struct mcp_message *message);
/* Returns how the call's AI agent can bypass the gateway, or NULL. */
const char *mcp_call_advisory(const struct mcp_call *call);
void mcp_call_set_state(struct mcp_call *call, enum call_state state);
/* Sends the response to the AI agent if it is still waiting. Takes ownership of `response`. */
void mcp_call_respond(struct mcp_call *call, json_t *response);
/* Like mcp_call_respond, with an error message from the gateway in the form that the call's method uses for
 * failures. */
void mcp_call_fail(struct mcp_call *call, const char *text);
/* Makes the back end release the call. */
void mcp_call_release(struct mcp_call *call);
/* Terminates a call that has lost access, and sends `text` to the AI agent. May free the call. */
void mcp_call_end_access(struct mcp_call *call, const char *text);
/* Cancels a call whose response is no longer wanted. See mcp_server_ops.stop for `enforce`. May free the call. */
void mcp_call_cancel(struct mcp_call *call, bool enforce);
/* Reports the call's outcome to the guard, and frees the call. */
void mcp_call_finish(struct mcp_call *call, enum lapse_tool_call_outcome verdict);

/* --- retained.c --------------------------------------------------------------------------------------------------- */

/* Moves the guard sessions of a call that has finished to its session. See mcp_retained_add. */
void mcp_call_retain(struct mcp_call *call, enum lapse_tool_call_outcome outcome, const char *advisory);
/* Extends the grant of a cancelled call while its server runs a valid call. */
void mcp_call_renew_cancelled(struct mcp_call *call);
/* Terminates the session's server if a retained call has lost access, or if the session is closed. */
void mcp_session_check_retained(struct mcp_session *session);
/* Calls mcp_session_check_retained for all sessions. */
void mcp_core_check_retained(struct mcp_core *core);

/* --- offered.c ---------------------------------------------------------------------------------------------------- */

/* Queries whether the server offers the call's tool or prompt, and then resumes the call's authorization. */
void mcp_lookup_start(struct mcp_call *call);
/* Processes one page of the server's list. `result` is NULL if the lookup has failed. Does nothing for other calls. */
void mcp_lookup_continue(struct mcp_call *lookup, const json_t *result);

#endif
