/* What the files of the core share. core.c: sessions, limits, the guard's word. call.c: the life of a call, from the
 * agent's side. from_server.c: what the server says. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_CORE_INTERNAL_H
#define LAPSE_CLIENT_ENFORCE_MCP_CORE_INTERNAL_H

#include <sys/queue.h>

#include "base/async_notify.h"
#include "client/enforce/mcp/core.h"

/*                        .--a list's result--> LISTING
 *                        |--the server wants it again--> REPEATING --it comes again--.
 *   ASKING --permit--> RUNNING <-----------------------------------------------------'
 *                        |--the agent cancels--> CANCELLED
 *                        |                          |
 *                        '--access ends--------> STOPPING
 *
 * A call can be over in each state. The server's side says when it has given up on a CANCELLED or STOPPING one;
 * CANCELLED and REPEATING last LIMIT_MCP_CANCELLED_MS at most. */
enum call_state { CALL_ASKING, CALL_RUNNING, CALL_LISTING, CALL_REPEATING, CALL_CANCELLED, CALL_STOPPING };

struct mcp_call {
    struct mcp_session *session;
    TAILQ_ENTRY(mcp_call) in_session;
    LIST_ENTRY(mcp_call) in_bucket;
    uintptr_t serial;  /* its name at the guard, whose word may come when the call is gone */
    json_int_t number; /* its id at the server, and its token for progress */
    enum call_state state;
    int64_t since_ms; /* in this state */
    struct mcp_agent agent;
    struct mcp_message request; /* as it goes to the server; `id` is the agent's */
    json_t *progress_token;     /* the agent's; NULL: it wants no progress */
    json_t *arguments;          /* as they came, to recognise a repetition */
    json_t *list;               /* LISTING: the server's answer */
    uint32_t rounds;
    size_t held;
    void *route;
    bool awaited;      /* the front waits for its answer */
    bool sent;         /* the server's side knows it */
    bool access_ended; /* a revocation may wait for its verdict */
    struct mcp_ask *ask;
    struct lapse_guard_session *access; /* NULL: it needs none, or has none yet */
    struct lapse_guard_session *twin;   /* see mcp_answer */
    void *data;
};

/* A request of the server that the agent has not answered. */
struct question {
    json_int_t number; /* its id at the agent */
    json_t *id;        /* the server's */
    uintptr_t call;    /* serial of the call that it belongs to; 0: none */
};

/* What the sessions of one subject have together. */
struct share {
    LIST_ENTRY(share) entry;
    char subject[LIMIT_PRINCIPAL + 1];
    uint32_t refs; /* sessions, closed ones too */
    uint32_t sessions, calls;
    size_t bytes, held; /* of requests, and of answers that aren't complete */
};

struct mcp_session {
    struct mcp_core *core;
    TAILQ_ENTRY(mcp_session) entry;
    struct share *share;
    struct mcp_agent agent;
    const struct mcp_front_ops *front; /* NULL: closed */
    void *owner;
    void *link;
    bool linked; /* the server's side has opened `link`, and not closed it */
    bool gone;
    bool initialized; /* the server was told so */
    /* A call whose access has ended may go on in it. What the server says outside of calls could come from that one. */
    bool haunted;
    const char *version;
    TAILQ_HEAD(, mcp_call) calls; /* the newest first */
    struct question *questions;
    uint32_t n_questions, questions_capacity;
};

#define CALL_BUCKETS 4096u

struct ending;
struct mcp_core {
    struct mcp_core_options options;
    TAILQ_HEAD(, mcp_session) open, closed;
    LIST_HEAD(, share) shares;
    LIST_HEAD(, mcp_call) buckets[CALL_BUCKETS]; /* by serial */
    uintptr_t serial;
    json_int_t number;
    bool stopping;
    void (*stopped)(void *arg);
    void *stopped_arg;
    struct async_notify notify; /* there are endings, or closed sessions to look at */
    pthread_mutex_t lock;       /* for the next two */
    STAILQ_HEAD(ending_queue, ending) endings;
    bool deaf; /* `notify` is closed */
    _Atomic(uint32_t) n_sessions, n_calls;
    _Atomic(uint64_t) verdicts[LAPSE_TOOL_CALL_CANCEL_REQUESTED + 1], calls_refused, messages_refused, messages_dropped;
};

/* ---- core.c */

struct mcp_call *mcp_core_find_call(struct mcp_core *core, uintptr_t serial);
/* Sends the server a message that isn't a call, or `call`. */
void mcp_session_send(struct mcp_session *session, struct mcp_call *call, const json_t *message);

/* ---- call.c */

void mcp_call_set_state(struct mcp_call *call, enum call_state state);
/* Gives the agent its answer, if it still waits. Takes over `answer`. */
void mcp_call_answer(struct mcp_call *call, json_t *answer);
/* The same with a text of the gateway, in the form that the call's method has for failures. */
void mcp_call_fail(struct mcp_call *call, const char *text);
/* The server's side forgets it. */
void mcp_call_release(struct mcp_call *call);
/* Its access has ended, as `text` tells the agent. May free it. */
void mcp_call_end_access(struct mcp_call *call, const char *text);
/* Nobody wants its answer any more. `enforce`: see mcp_server_ops.stop. May free it. */
void mcp_call_cancel(struct mcp_call *call, bool enforce);
/* Frees it, and tells the guard what is known of it. */
void mcp_call_finish(struct mcp_call *call, enum lapse_tool_call_outcome verdict);

#endif
