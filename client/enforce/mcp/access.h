/* What the gateway asks before a call goes on, and what a list of tools shows.
 *
 *   mcp_access_ask --> mapping --> guard --allows--> (a use is spent) --> sessions begin --> permit
 *                                    '--no grant--> the cluster is asked for one --> waits --> as above, or a text
 *
 * Everything here runs on the point's loop, callbacks too: once, never on the caller's stack, and never after the ask
 * was freed. Why it is so: docs/design/ai-agents.md#requests-on-behalf-of-an-ai-agent. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_ACCESS_H
#define LAPSE_CLIENT_ENFORCE_MCP_ACCESS_H

#include <jansson.h>

#include "client/enforce/mcp/mapping.h"
#include "client/enforce/common/point.h"

/* What a front has seen of an agent: a verified certificate, a token, or both. Plain data. */
struct mcp_agent {
    char subject[LIMIT_PRINCIPAL + 1];   /* of the certificate; mcp_access_identify sets it for a token */
    char spiffe_id[LIMIT_PRINCIPAL + 1]; /* the certificate's URI, if it is a SPIFFE ID; or "" */
    char address[46];                    /* or "" */
    bool has_certificate, has_token;
    bool has_login; /* the certificate is below a login authority */
    uint8_t certificate_sha256[32], key_sha256[32], token_sha256[32];
    uint64_t login_signer; /* As in lapse_guard_query. */
    const char *advisory;  /* why it can get past the gateway (advisory.h); NULL: no way was found */
};

/* The section [access] of the gateway's file, and its mappings. Plain data. */
struct mcp_access_config {
    bool requests;        /* what is missing is requested for the agent */
    uint32_t duration_ms; /* of such a grant, unless its rule allows less */
    uint32_t wait_ms;     /* how long a call waits for an approver */
    struct mcp_mappings mappings;
};
/* The parts of a settings file that fill `config`, which begins zeroed. A gateway without a file calls
 * mcp_access_config_default. */
#define MCP_ACCESS_PARTS 2
void mcp_access_config_parts(struct mcp_access_config *config, struct settings_part parts[MCP_ACCESS_PARTS]);
void mcp_access_config_default(struct mcp_access_config *config);

struct mcp_access;
struct mcp_ask;

/* After point_begin, whose scope is everything below "mcp/SERVER/". Borrows `point`; copies `server` (one segment of a
 * resource) and `config`. Fails as lapse_client_new does. */
lapse_result mcp_access_new(struct point *point, const char *server, const struct mcp_access_config *config,
                            struct mcp_access **access, struct lapse_error *error) LAPSE_MUST_USE;
/* For a reload; asks that are under way go on as they began. */
void mcp_access_configure(struct mcp_access *access, const struct mcp_access_config *config);
/* For point_callbacks.renewed. */
void mcp_access_renewed(struct mcp_access *access);
/* Before point_end, when all asks are freed: closes its handles. Accepts NULL. */
void mcp_access_close(struct mcp_access *access);
/* After point_end. Accepts NULL. */
void mcp_access_free(struct mcp_access *access);

/* Whether this agent may speak to the server at all; for every message, without waiting. A token must be that of an
 * active grant here, shown as its binding asks; it then sets `agent->subject`, which gets its canonical form in any
 * case. UNAUTHENTICATED: no such token, or it isn't the certificate's; PERMISSION_DENIED: locked or logged out;
 * UNAVAILABLE: the guard doesn't decide. */
lapse_result mcp_access_identify(struct mcp_access *access, struct mcp_agent *agent,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Members of `_meta` that are for approvers, and not for the server. */
#define MCP_REASON_META "lapse/reason"
#define MCP_TICKET_META "lapse/ticket"

struct mcp_question {
    const struct mcp_agent *agent; /* identified; copied */
    enum mcp_kind kind;
    /* The message's `params`: `name` or `uri`, `arguments`, `_meta`. The agent's reason is taken out of it, before
     * mcp_access_ask returns: send the server this object, not the bytes that came. */
    json_t *params;
    void *data; /* lapse_guard_session_data of the call's sessions */
    /* For completion/complete, whose `ref` is given as `params`: nothing is requested, spent or recorded. */
    bool dry_run;
};

struct mcp_answer {
    /* NULL: it must not go on. Otherwise the caller's, to be ended by lapse_guard_session_close. */
    struct lapse_guard_session *session;
    /* The caller's, too: a second session, under the grant of the agent's token, with the same `data`. on_terminate_session may
     * name either, or both, and the call has to end. NULL: there is no other grant behind the call. */
    struct lapse_guard_session *twin;
    const char *verdict;  /* "ALLOWS", "PENDING", "NO_REASON", "DENIED", "LOCKED", ...; static. Counted and logged */
    const char *text;     /* of a refusal, for the model: what has happened, and how to go on */
    const char *resource; /* "" if the call has no valid name */
    const char *grant;    /* its id, or the request's; or "" */
};
/* `answer` lives as long as the ask. */
typedef void (*mcp_answer_cb)(void *arg, const struct mcp_answer *answer);

/* Asks whether a call may go on; the answer comes within `wait_ms` and LIMIT_MCP_ACCESS_CALL_MS. */
struct mcp_ask *mcp_access_ask(struct mcp_access *access, const struct mcp_question *question, mcp_answer_cb callback,
                               void *arg);
/* lapse_guard_session_is_valid of both sessions; only while the answer's session is open. */
bool mcp_ask_may_pass(const struct mcp_ask *ask);

/* Makes of a server's list what this agent is shown. `result` is that of any of the four lists;
 * it is held until the ask is freed, and changed in place: what the agent neither has nor may ask for is taken out,
 * and what it has to ask for says so and takes a reason. Without the cluster, only what the guard allows stays. */
struct mcp_ask *mcp_access_list(struct mcp_access *access, const struct mcp_agent *agent, json_t *result,
                                void (*callback)(void *arg), void *arg);

/* Once for each ask: before its callback, to give up; in it; or, after a permit, when the call is over and its session
 * was ended. A request that was made for it stays. Accepts NULL. */
void mcp_ask_free(struct mcp_ask *ask);

#endif
