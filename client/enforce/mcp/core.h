/* The core of `lapse mcp`: it decides which messages pass between agents and one server. It knows no transport.
 *
 *   agent --> a front --mcp_session_take--> core --mcp_server_ops--> the server's side --> server
 *   agent <-- a front <--mcp_front_ops----- core <--mcp_server_*---- the server's side <-- server
 *
 * A *session* is one agent's conversation with the server. A *call* is one request in it, from its arrival until nothing
 * more can be learnt about it. A call that reads or acts is a session of the guard, too. The server never sees an id that
 * an agent has chosen: the core numbers all requests itself.
 *
 * Everything runs on the point's loop. The core never calls a front back from within a call of that front, but for
 * `dismiss`. Neither side may call the core from within one of its ops, unless that says so or the function only reads. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_CORE_H
#define LAPSE_CLIENT_ENFORCE_MCP_CORE_H

#include "client/enforce/mcp/access.h"
#include "client/enforce/mcp/message.h"
#include "client/enforce/common/point.h"

struct mcp_core;
struct mcp_session;
struct mcp_call;

/* ---- What a front sees */

/* A `route` is the front's own name for a way back to the agent: one HTTP request, or the one standard output. */
struct mcp_front_ops {
    /* A message for the agent; borrowed. `route` is that of the call it belongs to, or NULL: it belongs to the session.
     * `last`: it is the call's answer, and the core has forgotten the route. A front that can't deliver it drops it. */
    void (*send)(void *owner, void *route, const json_t *message, bool last);
    /* The agent has cancelled this route's call, which gets no answer. The core has forgotten the route. */
    void (*dismiss)(void *owner, void *route);
    /* The server is gone for this session. Its calls were answered; the front calls mcp_session_close, now or later. */
    void (*gone)(void *owner, const char *why);
};

/* Copies `agent`. NULL: this agent, or all together, have too many. */
struct mcp_session *mcp_session_open(struct mcp_core *core, const struct mcp_agent *agent,
                                     const struct mcp_front_ops *ops, void *owner);
/* Cancels its calls; the front hears nothing more. The core frees it when the calls are over. */
void mcp_session_close(struct mcp_session *session);

/* At most one of the two is set; neither: the message needs no answer. */
struct mcp_taken {
    json_t *answer;        /* refused or answered at once: the front sends and frees it */
    struct mcp_call *call; /* under way; the front may use it until its route is forgotten */
};
/* Takes a message of the agent, which mcp_message_parse has accepted; the front still frees it. `agent`: what was shown
 * with this message, of the same agent; NULL: as when the session was opened. */
struct mcp_taken mcp_session_take(struct mcp_session *session, const struct mcp_agent *agent,
                                  const struct mcp_message *message, void *route);
/* For a front whose agent opens a stream for messages that belong to no call, and closes it. */
void mcp_session_listen(struct mcp_session *session, bool listens);
/* The way back is gone: cancels the call, and forgets its route. */
void mcp_call_abandon(struct mcp_call *call);

/* ---- What the server's side sees */

/* A `link` is that side's own state for one session: a session id, or a process. */
struct mcp_server_ops {
    /* Before the session's first message. It doesn't fail: mcp_server_gone says so later. */
    void *(*open)(void *server, struct mcp_session *session);
    /* A message for the server; borrowed. `call`: it is this request; NULL: a notification or an answer. If a request
     * can't be written at once, ask mcp_call_may_pass before its last byte. */
    void (*send)(void *link, struct mcp_call *call, const json_t *message);
    /* Asks the server to stop a call, in the transport's way (see mcp_call_cancellation).
     * `enforce` false: the agent has cancelled it; a second stop with `enforce` may follow.
     * `enforce` true: access has ended, or the session is closed. Unless its result arrives first, call mcp_server_stopped
     * or mcp_server_stalled within LIMIT_MCP_STOP_MS, or LIMIT_MCP_STOP_UNREAD_MS. */
    void (*stop)(void *link, struct mcp_call *call, bool enforce);
    /* The core frees a call that was sent. Also from within mcp_server_message, _stopped and _gone. */
    void (*forget)(void *link, struct mcp_call *call);
    /* The session is closed and all its calls are forgotten: end the link, and don't use the session any more. Always
     * from the loop, never from within an mcp_server_ function. */
    void (*close)(void *link);
    /* Whether the agent listens for messages that belong to no call. NULL: they come anyway. */
    void (*listen)(void *link, bool listens);
    /* This side can end a call for certain. So it keeps one that the agent has cancelled until its access ends. */
    bool kills;
};

/* What the server's side knows of a call that it has stopped, or lost. */
enum mcp_fate {
    MCP_FATE_UNSENT,  /* the server has never got the whole request */
    MCP_FATE_DEAD,    /* all processes of the server are dead */
    MCP_FATE_UNKNOWN, /* it may go on */
};

/* One message from the server, as text. `call`: it came on this call's own stream; NULL: the core finds the call by the
 * message. */
void mcp_server_message(struct mcp_session *session, struct mcp_call *call, struct slice text);
/* Nothing more will come for this call: after `stop`, or because its connection broke. `why` is for an agent that still
 * waits. */
void mcp_server_stopped(struct mcp_call *call, enum mcp_fate fate, const char *why);
/* The server's side has failed to terminate the call, and keeps trying. The agent gets an error, and the call is an exposure
 * until mcp_server_stopped or its result. May be repeated. */
void mcp_server_stalled(struct mcp_call *call, const char *why);
/* Calls mcp_server_stopped for every call of a session whose process has exited, or that the server has discarded. */
void mcp_server_gone(struct mcp_session *session, enum mcp_fate fate, const char *why);

/* Whether the call's access still holds, by this moment's clock. */
bool mcp_call_may_pass(const struct mcp_call *call);
/* Returns the status of the call's session that ends first. A call that needs no grant has no deadline. */
struct lapse_guard_session_status mcp_call_get_status(const struct mcp_call *call);
/* notifications/cancelled for this call. The caller frees it. */
json_t *mcp_call_cancellation(const struct mcp_call *call);
/* mcp_message.headers of its request; borrowed. May be NULL. */
json_t *mcp_call_headers(const struct mcp_call *call);
/* The old version that `initialize` has agreed on; static. NULL: none. */
const char *mcp_session_version(const struct mcp_session *session);
/* The server's side now holds so many bytes of this call's incomplete answer. False: that is too much for one agent. */
bool mcp_call_hold(struct mcp_call *call, size_t bytes);
/* A place for the server's side; NULL at first. */
void **mcp_call_data(struct mcp_call *call);

/* ---- From beginning to end (gateway.c does this for both forms of the command) */

struct mcp_core_options {
    struct point *point; /* begun, with mcp_core_on_end_session among its guard's callbacks */
    struct mcp_access *access;
    const struct mcp_server_ops *server_ops;
    void *server;
    const char *const *advisory; /* points to why all agents can get past the gateway now, or to NULL */
    uint32_t calls_per_agent, sessions_per_agent;
};
struct mcp_core *mcp_core_new(const struct mcp_core_options *options);
/* On the guard's thread. */
void mcp_core_on_end_session(struct mcp_core *core, struct lapse_guard_session *session,
                             const struct lapse_guard_termination *ending);
/* About once a second. */
void mcp_core_tick(struct mcp_core *core);
/* Ends all calls as if their access had ended, and takes no more. `done` comes from the loop when all sessions are closed
 * and freed; the fronts close theirs. */
void mcp_core_stop(struct mcp_core *core, void (*done)(void *arg), void *arg);
/* After point_end. Accepts NULL. */
void mcp_core_free(struct mcp_core *core);
/* Any thread. */
void mcp_core_write_metrics(struct mcp_core *core, struct exposition *page);

#endif
