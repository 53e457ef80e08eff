/* The core of `lapse mcp` decides which messages pass between AI agents and one server. It is independent of the
 * transport.
 *
 *   AI agent --> a front end --mcp_session_dispatch--> core --mcp_server_ops--> the back end --> server
 *   AI agent <-- a front end <--mcp_front_ops----- core <--mcp_server_*---- the back end <-- server
 *
 * A *session* is one AI agent's conversation with the server. A *call* is one request in a session, from its arrival
 * until its outcome is known or can no longer be determined. A call that reads data or acts is also a guard session.
 * The core numbers all requests itself, so the server never sees an ID that an AI agent chose.
 *
 * Everything runs on the point's loop. The core never calls back into a front end while that front end is calling it,
 * except for `dismiss`. Neither side may call the core from within one of its ops, unless the op allows it or the
 * function is read-only. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_CORE_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_CORE_H

#include "client/integrations/mcp/access.h"
#include "client/integrations/mcp/call_record.h"
#include "client/integrations/mcp/message.h"
#include "client/point/point.h"

struct mcp_core;
struct mcp_session;
struct mcp_call;

/* --- The interface for front ends --------------------------------------------------------------------------------- */

/* A `route` is the front end's handle for a path back to the AI agent: one HTTP request, or standard output. */
struct mcp_front_ops {
    /* Sends a borrowed message to the AI agent. `route` is the front end's handle for the message's call, or NULL if
     * the message belongs to the session. `last` marks the call's response, after which the core no longer uses the
     * route. A front end drops a message that it cannot deliver. */
    void (*send)(void *owner, void *route, const json_t *message, bool last);
    /* The AI agent has cancelled this route's call, which gets no response. The core no longer uses the route. */
    void (*dismiss)(void *owner, void *route);
    /* The session has lost its server, and its calls have received errors. The front end must call mcp_session_close,
     * now or later. */
    void (*gone)(void *owner);
};

/* Opens a session and copies `agent`. Returns NULL if the limit for this AI agent or the total limit is reached. */
struct mcp_session *mcp_session_open(struct mcp_core *core, const struct mcp_agent *agent,
                                     const struct mcp_front_ops *ops, void *owner);
/* Cancels the session's calls, and sends the front end nothing more. The core frees the session when its calls have
 * finished. */
void mcp_session_close(struct mcp_session *session);

/* At most one member is set. If neither is, the message needs no response. */
struct mcp_dispatch_result {
    json_t *response;      /* An immediate refusal or response, which the front end sends and frees. */
    struct mcp_call *call; /* A call in progress. The front end may use it until the core releases its route. */
};
/* Processes an AI agent's message that mcp_message_parse has accepted. The front end still frees it. `agent` holds the
 * credentials that the same AI agent presented with this message, or is NULL to reuse the session's. */
struct mcp_dispatch_result mcp_session_dispatch(struct mcp_session *session, const struct mcp_agent *agent,
                                                const struct mcp_message *message, void *route);
/* Reports that the AI agent has opened or closed a stream for messages that belong to no call. */
void mcp_session_listen(struct mcp_session *session, bool listens);
/* Cancels a call whose route is gone, and releases the route. */
void mcp_call_abandon(struct mcp_call *call);

/* --- The interface for back ends ---------------------------------------------------------------------------------- */

/* A `link` is the back end's state for one session: a session ID or a process. */
struct mcp_server_ops {
    /* Called before the session's first message. It cannot fail. Report a failure later with mcp_server_gone. */
    void *(*open)(void *server, struct mcp_session *session);
    /* Sends a borrowed message to the server. `call` is set for a request, and NULL for a notification or a response.
     * If a request cannot be written immediately, check mcp_call_may_pass before writing its last byte. */
    void (*send)(void *link, struct mcp_call *call, const json_t *message);
    /* Requests that the server stop a call, in the transport's way (see mcp_call_cancellation). If `enforce` is false,
     * the AI agent has cancelled the call, and a second stop with `enforce` may follow. If it is true, the call has
     * lost access or the session is closed. Unless the result arrives first, call mcp_server_stopped or
     * mcp_server_stalled within LIMIT_MCP_STOP_MS or LIMIT_MCP_STOP_UNREAD_MS. Returns true if the call has reached a
     * process that `kill` terminates. */
    bool (*stop)(void *link, struct mcp_call *call, bool enforce);
    /* Called when the core releases a call that was sent. The core may call it from within mcp_server_message, _stopped
     * and _gone. */
    void (*forget)(void *link, struct mcp_call *call);
    /* The session is closed and all its calls are released. Close the link, and stop using the session. Always called
     * from the loop, never from within an mcp_server_ function. */
    void (*close)(void *link);
    /* Sets whether the AI agent listens for messages that belong to no call. NULL if the server sends these messages in
     * any case. */
    void (*listen)(void *link, bool listens);
    /* Starts to terminate all processes of the link's server, unless it has none. mcp_server_exited follows from the
     * loop. `reason` is static. The core may call it from within any mcp_server_ function.
     *
     * NULL if the back end cannot terminate its server. Otherwise the core keeps tracking cancelled and completed
     * calls, and has the server terminated if they lose access. */
    void (*kill)(void *link, const char *reason);
    /* A session's first request starts a server process. The core therefore sends that request only if the AI agent has
     * or may request a grant on this server. */
    bool starts_processes;
};

/* What the back end knows about a call that it has stopped or lost. */
enum mcp_stop_outcome {
    MCP_STOP_UNSENT,  /* The server never received the complete request. */
    MCP_STOP_DEAD,    /* All processes of the server are dead. */
    MCP_STOP_UNKNOWN, /* The call may still be running. */
};

/* Returns false while the AI agent has exceeded its share, so its server's messages must wait. */
bool mcp_session_has_time(const struct mcp_session *session);
/* Processes one serialized message from the server. `call` is the call on whose stream it arrived, or NULL if the core
 * must find the call from the message. Returns false if the message exceeds LIMIT_MCP_RESULT_VALUES, which the back end
 * handles like a message that is too long. */
bool mcp_server_message(struct mcp_session *session, struct mcp_call *call, struct slice text);
/* Reports that nothing more will arrive for this call, after `stop` or because its connection broke. `reason` is sent
 * to the AI agent if it is still waiting. */
void mcp_server_stopped(struct mcp_call *call, enum mcp_stop_outcome stop_outcome, const char *reason);
/* Reports that the back end has failed to terminate the call and keeps trying. The AI agent gets an error, and the call
 * is an exposure until mcp_server_stopped or its result. May be called repeatedly. */
void mcp_server_stalled(struct mcp_call *call, const char *reason);
/* Reports that the session's server process has exited. Call it before mcp_server_stopped for the process's calls. */
void mcp_server_exited(struct mcp_session *session, enum mcp_stop_outcome stop_outcome, const char *reason);
/* Calls mcp_server_stopped for every call of a session whose process has exited, or that the server has discarded. */
void mcp_server_gone(struct mcp_session *session, enum mcp_stop_outcome stop_outcome, const char *reason);

/* Returns true if the call still has access at the current time. */
bool mcp_call_may_pass(const struct mcp_call *call);
/* Returns the status of whichever of the call's guard sessions loses access first. A call that needs no grant has no
 * deadline. */
struct lapse_guard_session_status mcp_call_get_status(const struct mcp_call *call);
/* Returns a notifications/cancelled message for this call. The caller frees it. */
json_t *mcp_call_cancellation(const struct mcp_call *call);
/* Returns the borrowed mcp_message.headers of the call's request, which may be NULL. */
json_t *mcp_call_headers(const struct mcp_call *call);
/* Whether a session's client is still there, judged by its stream for messages that belong to no call. */
enum mcp_presence {
    MCP_PRESENCE_UNKNOWN,
    MCP_CONNECTED,
    MCP_DISCONNECTED /* The client has closed its stream, and has sent no request since. */
};
enum mcp_presence mcp_session_presence(const struct mcp_session *session);
/* Returns the time until the next completed call of the session's server process loses access, or -1 if the process
 * has completed no call that needs a grant. */
int64_t mcp_session_retained_ms(const struct mcp_session *session);
/* Returns the subject of the session's AI agent. */
const char *mcp_session_subject(const struct mcp_session *session);
/* Returns the protocol version that `initialize` negotiated, as a static string, or NULL. */
const char *mcp_session_version(const struct mcp_session *session);
/* Records how many bytes of this call's incomplete response the back end buffers. Returns false if that exceeds the AI
 * agent's limit. */
bool mcp_call_hold(struct mcp_call *call, size_t bytes);
/* Returns a slot for the back end's own pointer, which is initially NULL. */
void **mcp_call_data(struct mcp_call *call);

/* --- Startup and shutdown, which gateway.c performs for both forms of the command --------------------------------- */

struct mcp_core_options {
    struct enforcement_point *point; /* Already started, with mcp_core_on_end_session among its guard's callbacks. */
    struct mcp_access *access;
    const struct mcp_server_ops *server_ops;
    void *server;
    /* Points to a string that explains how any AI agent can currently bypass the gateway, or to NULL. */
    const char *const *advisory;
    struct call_record *call_record; /* Is marked before a call that needs a grant is sent. */
    bool is_relayed;                 /* `kill` terminates only a relay, and the server's own processes may continue. */
    uint32_t report_ms;              /* See LIMIT_MCP_REPORT_MS. It applies if the back end has no `kill`. */
    uint32_t calls_per_agent, sessions_per_agent;
};
struct mcp_core *mcp_core_new(const struct mcp_core_options *options);
/* Runs on the guard's thread. */
void mcp_core_on_end_session(struct mcp_core *core, struct lapse_guard_session *session,
                             const struct lapse_guard_termination *ending);
/* Call it about once a second. */
void mcp_core_tick(struct mcp_core *core);
/* Terminates all calls as if they had lost access, and accepts no more. The loop calls `done` when all sessions are
 * closed and freed. The front ends must close their own sessions. */
void mcp_core_stop(struct mcp_core *core, void (*done)(void *arg), void *arg);
/* Call it after point_end. Accepts NULL. */
void mcp_core_free(struct mcp_core *core);
/* Thread-safe. */
void mcp_core_write_metrics(struct mcp_core *core, struct exposition *page);

#endif
