/* Decides whether the gateway forwards a tool call, and filters lists of tools.
 *
 *   mcp_access_authorize --> mapping --> guard --allows--> (a use is spent) --> sessions begin --> permit
 *                                          '--no grant--> request one from the cluster --> wait --> as above, or refuse
 *
 * Everything here runs on the point's loop. A callback runs once unless stated otherwise, never on the caller's stack,
 * and never after its authorization was freed. See docs/design/ai-agents.md#requests-on-behalf-of-an-ai-agent. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_ACCESS_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_ACCESS_H

#include <jansson.h>

#include "client/integrations/mcp/mapping.h"
#include "client/point/point.h"

/* The credentials that an AI agent presented to a front end: a verified certificate, a token, or both. Plain data. */
struct mcp_agent {
    char subject[LIMIT_PRINCIPAL + 1];   /* From the certificate. For a token, mcp_access_identify sets it. */
    char spiffe_id[LIMIT_PRINCIPAL + 1]; /* The certificate's URI if it is a SPIFFE ID, or "". */
    char address[46];                    /* "" if unknown. */
    bool has_certificate, has_token;
    bool has_login; /* The certificate was issued by a login CA. */
    uint8_t certificate_sha256[32], key_sha256[32], token_sha256[32];
    uint64_t login_signer; /* Identifies the signer of a login certificate. See lapse_guard_query. */
    const char *advisory;  /* How the AI agent can bypass the gateway (advisory.h), or NULL if no way was found. */
};

/* The [access] section of the gateway's file, and its mappings. Plain data. */
struct mcp_access_config {
    bool requests;        /* Request missing grants on the AI agent's behalf. */
    uint32_t duration_ms; /* Duration of a grant that the gateway requests, unless the policy rule allows less. */
    uint32_t wait_ms;     /* How long a call waits for an approver. */
    struct mcp_mappings mappings;
};
/* Sets the defaults in `config`, which must be zeroed, and returns the parts of a settings file that fill it. */
#define MCP_ACCESS_PARTS 2
void mcp_access_config_parts(struct mcp_access_config *config, struct settings_part parts[MCP_ACCESS_PARTS]);

struct mcp_access;
struct mcp_authz;

/* Call it after point_begin, with a scope of everything below "mcp/SERVER/". Borrows `point`, and copies `server` (one
 * segment of a resource) and `config`. Fails like lapse_client_new. */
lapse_result mcp_access_new(struct enforcement_point *point, const char *server, const struct mcp_access_config *config,
                            struct mcp_access **access, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies a reloaded configuration. Decisions in progress keep their settings. */
void mcp_access_configure(struct mcp_access *access, const struct mcp_access_config *config);
/* Call it from point_callbacks.renewed. */
void mcp_access_renewed(struct mcp_access *access);
/* Closes the handles. Call it before point_end, after all authorizations have been freed. Accepts NULL. */
void mcp_access_close(struct mcp_access *access);
/* Call it after point_end. Accepts NULL. */
void mcp_access_free(struct mcp_access *access);

/* Checks, without waiting, whether this AI agent may use the server at all. Call it for every message. A token must
 * belong to an active grant on this server and satisfy its binding. On success, `agent->subject` is set in canonical
 * form. Errors:
 * - UNAUTHENTICATED: the token is unknown, or does not match the certificate.
 * - PERMISSION_DENIED: the AI agent is locked or logged out.
 * - UNAVAILABLE: the guard is not deciding. */
lapse_result mcp_access_identify(struct mcp_access *access, struct mcp_agent *agent,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Charges the loop's time since `began_us` (clock_boot_us) to `owner`, the fair_queue_owner of a subject. */
void mcp_access_charge(struct mcp_access *access, uint32_t owner, int64_t began_us);
/* Returns false while the AI agent has exceeded its share of the loop's time (base/time_debts.h). */
bool mcp_access_has_time(const struct mcp_access *access, uint32_t owner);

/* Members of `_meta` that are meant for approvers and are not forwarded to the server. */
#define MCP_REASON_META "lapse/reason"
#define MCP_TICKET_META "lapse/ticket"

struct mcp_authz_request {
    const struct mcp_agent *agent; /* The AI agent, which mcp_access_identify must have accepted. It is copied. */
    enum mcp_kind kind;
    /* The message's `params`, with `name` or `uri`, `arguments` and `_meta`. mcp_access_authorize removes the AI
     * agent's reason from it before returning. Send this object to the server, not the received bytes. */
    json_t *params;
    void *data; /* The lapse_guard_session_data of the call's sessions. */
    /* Check access without requesting a grant, spending a use or recording anything. This is for completion/complete,
     * whose `ref` is passed as `params`. */
    bool dry_run;
};

struct mcp_authz_response {
    enum {
        /* The authorization holds guard sessions, which the caller closes with mcp_authz_close_sessions. */
        MCP_PERMITTED,
        MCP_NOT_PERMITTED,
        /* The cluster will refuse the call, and a refusal may put the AI agent's task on hold. The caller checks
         * whether the server offers the tool or prompt, and calls mcp_authz_resume. The callback then runs again. */
        MCP_UNLESS_UNKNOWN
    } outcome;
    /* Static: "ALLOWS", "PENDING", "NO_REASON", "DENIED", "LOCKED", ... Already counted and logged. */
    const char *verdict;
    const char *text; /* For a refusal: what happened and how to proceed, written for the model. */
};
/* `response` lives as long as the authorization. */
typedef void (*mcp_authz_response_cb)(void *arg, const struct mcp_authz_response *response);

/* Starts the decision about a call. The call is permitted if all of its targets are, and is refused as soon as one of
 * them is. The decision takes at most `wait_ms` plus LIMIT_MCP_ACCESS_CALL_MS. */
struct mcp_authz *mcp_access_authorize(struct mcp_access *access, const struct mcp_authz_request *request,
                                       mcp_authz_response_cb callback, void *arg);
/* Continues after MCP_UNLESS_UNKNOWN. If the server does not offer the tool or prompt, the call is refused without an
 * access request to the cluster. */
void mcp_authz_resume(struct mcp_authz *authz, bool is_offered);
/* Returns the memory that the authorization occupies, in bytes. */
size_t mcp_authz_size(const struct mcp_authz *authz);

/* The next five functions are for a permitted call, which has a guard session for each target. If the AI agent's token
 * belongs to another grant, each target has a second session under that grant. on_terminate_session may name any of
 * these sessions. */

/* Returns true if all sessions are valid. */
bool mcp_authz_may_pass(const struct mcp_authz *authz);
/* Returns the status of the session that loses access first. */
struct lapse_guard_session_status mcp_authz_get_status(const struct mcp_authz *authz);
/* Sets whether the call is running, which it initially is. Only the grants of running calls are extended. */
void mcp_authz_set_running(struct mcp_authz *authz, bool is_running);
/* Calls lapse_guard_session_failed for all sessions. */
void mcp_authz_report_failure(struct mcp_authz *authz, const char *reason);
/* Records the call as CANCEL_REQUESTED, and opens an exposure for each session that has lost access. The sessions stay
 * open, so closing them with another outcome resolves the exposures. */
void mcp_authz_report_unconfirmed(struct mcp_authz *authz, const char *advisory);
/* Closes all sessions. `advisory` is as in lapse_guard_session_result. */
void mcp_authz_close_sessions(struct mcp_authz *authz, enum lapse_tool_call_outcome outcome, const char *advisory);

/* The guard sessions of the calls that one server process has completed. They stay open while the process runs, because
 * a tool may have left a background job. A zeroed struct is empty. */
struct mcp_retained {
    struct mcp_authz *authorizations; /* mcp_authz_may_pass, _get_status and _set_running accept this list. */
    uint32_t n;
};
/* Records the outcome of a permitted call, and moves its sessions to `retained`. This replaces mcp_authz_close_sessions
 * and mcp_authz_free. A session is closed instead if a retained session loses access whenever it would. With the
 * outcome CANCEL_REQUESTED, the call's record stays open until mcp_retained_close, and `advisory` must be static. */
void mcp_retained_add(struct mcp_retained *retained, struct mcp_authz *authz, enum lapse_tool_call_outcome outcome,
                      const char *advisory);
/* Closes all sessions, and records `outcome` for the calls whose records are open. `failure` is NULL if all processes
 * of the server are dead (see lapse_guard_session_result). */
void mcp_retained_close(struct mcp_retained *retained, enum lapse_tool_call_outcome outcome, const char *failure);

/* Decides whether the AI agent has or may request any grant on this server. A permit holds no sessions. */
struct mcp_authz *mcp_access_admit(struct mcp_access *access, const struct mcp_agent *agent,
                                   mcp_authz_response_cb callback, void *arg);

/* Filters a server's list for this AI agent. `result` is the result of any of the four list methods. It is modified in
 * place, and referenced until the authorization is freed. Entries that the AI agent neither has nor may request are
 * removed. Entries that need a request are annotated and accept a reason. If the cluster is unreachable, only the
 * entries that the guard allows remain. */
struct mcp_authz *mcp_access_list(struct mcp_access *access, const struct mcp_agent *agent, json_t *result,
                                  void (*callback)(void *arg), void *arg);

/* Frees a decision. Call it exactly once: before the callback to cancel the decision, inside the callback, or, after a
 * permit, when the call has completed and its session is closed. An access request that was created in the cluster is
 * not withdrawn. Accepts NULL. */
void mcp_authz_free(struct mcp_authz *authz);

#endif
