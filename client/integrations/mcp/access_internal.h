/* Declarations shared by the files that implement access.h.
 *
 *   access.c          the life cycle of an authorization, on the loop
 *   access_agents.c   cached state of each AI agent
 *   access_cluster.c  requests to the cluster, on workers, and the messages for a model
 *   access_list.c     filtering of lists
 *   access_renewal.c  extension of the grants of running calls
 *   access_retained.c sessions that outlive their calls
 *
 * A worker has exclusive use of its authorization. `is_freed` is the only member that it reads while the loop may write
 * it. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_ACCESS_INTERNAL_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_ACCESS_INTERNAL_H

#include <pthread.h>
#include <sys/queue.h>

#include "base/async_notify.h"
#include "base/hash_table.h"
#include "base/time_debts.h"
#include "client/integrations/mcp/access.h"
#include "client/integrations/mcp/limits.h"
#include "base/worker_pool.h"
#include "client/rpc.h"
#include "proto/grant/grant.h"

/* The arguments that the gateway adds to each tool, and removes from each call. */
#define MCP_REASON_ARGUMENT "lapse_reason"
#define MCP_TICKET_ARGUMENT "lapse_ticket"

#define MCP_TEXT_SIZE 1536
#define MCP_LOGGED_NAMES 1024u
/* Number of recent denials for which the gateway remembers that it has reported them to the AI agent. */
#define MCP_AGENT_REPORTED_DENIALS 16u

struct mcp_known_grant {
    char id[GRANT_ID_TEXT_SIZE]; /* "": none */
    char resource[LIMIT_RESOURCE + 1], action[LIMIT_ACTION + 1];
    bool counts_uses;
};

TAILQ_HEAD(mcp_authz_queue, mcp_authz);

/* The subject and credentials of an AI agent. Unused bytes are zero, so that keys can be compared as bytes. */
struct mcp_agent_key {
    uint64_t login_signer;
    uint8_t token_sha256[32], key_sha256[32];
    char subject[LIMIT_PRINCIPAL + 1];
};

/* The state of one AI agent, identified by its certificate, its token or both. Only one of its requests to the cluster
 * is in flight at a time, so a busy AI agent occupies one worker, and its concurrent calls create one access
 * request. */
struct mcp_agent_state {
    struct mcp_agent_key key;
    UT_hash_handle hh;
    TAILQ_ENTRY(mcp_agent_state) in_idle; /* Linked while `n_authorizations` is 0. */
    uint32_t n_authorizations;
    struct mcp_authz *querying; /* The one pending decision that may currently query the cluster, or NULL. */
    struct mcp_authz_queue queue;
    /* The grants that the cluster has returned for a token. The guard does not know which grants belong to the token's
     * task. */
    struct mcp_known_grant grants[LIMIT_MCP_ACCESS_GRANTS];
    uint32_t n_remembered;
    char reported_denials[MCP_AGENT_REPORTED_DENIALS][GRANT_ID_TEXT_SIZE];
    uint32_t n_reported_denials;
};

/* The uses of one grant that are in progress on this gateway. When the last one completes, a grant that is used up
 * becomes exhausted. */
struct mcp_uses {
    LIST_ENTRY(mcp_uses) entry;
    struct worker_job job;
    struct mcp_access *access;
    char grant[GRANT_ID_TEXT_SIZE];
    uint32_t n;
    bool used_up;
};

/*   NEW --> (the guard) --------------------------------------> DECIDED
 *             |  ^  \--counted--> SPENDING --> (the guard) ---^    ^
 *             v  |                   ^                             |
 *           QUEUED --is first--> QUERYING --refused----------------'
 *             ^                      |
 *             '------ WAITING <------'  for an approver, or for a grant's deadline
 */
enum mcp_authz_state { AUTHZ_NEW, AUTHZ_QUEUED, AUTHZ_QUERYING, AUTHZ_WAITING, AUTHZ_SPENDING, AUTHZ_DECIDED };

enum mcp_authz_purpose { AUTHZ_FOR_CALL, AUTHZ_FOR_LIST, AUTHZ_FOR_ADMISSION, AUTHZ_FOR_RENEWAL };

/* An entry in a server's list of tools, prompts or resources. */
struct mcp_listed {
    json_t *entry;
    char *resource; /* NULL if the entry cannot be called. */
    char action[LIMIT_ACTION + 1];
    enum lapse_availability availability; /* UNSPECIFIED if the cluster has not reported it. */
    bool needs_reason, needs_ticket;
};

struct mcp_authz {
    struct mcp_access *access;
    enum mcp_authz_purpose purpose;
    enum mcp_authz_state state;
    TAILQ_ENTRY(mcp_authz) entry; /* in `ready`, `waiting`, or its agent's queue */
    _Atomic(bool) is_freed; /* mcp_authz_free was called while the authorization was in AUTHZ_NEW or on a worker. */
    struct mcp_agent agent;
    struct mcp_agent_state *known; /* The AI agent's cached state; NULL until it is needed. */
    int64_t began_us, wait_until_ms;
    bool requests;
    uint32_t duration_ms;
    void *arg;

    /* A call has one authorization for each of its targets. The caller holds the first authorization, which is linked
     * to the others. */
    struct mcp_authz *first, *next;
    bool awaits_resume; /* In the first authorization: the callback has reported MCP_UNLESS_UNKNOWN. */
    /* The server offers the call's tool or prompt, or the decision does not depend on whether it does. */
    bool is_offered;
    bool awaits_expiry; /* The worker has found only a grant that is about to expire. */
    struct lapse_guard_session *session, *token_session;
    mcp_authz_response_cb callback;
    void *data;
    bool dry_run;
    struct mcp_target target;
    char reason[LIMIT_JUSTIFICATION + 1], ticket[LIMIT_TICKET + 1];
    struct mcp_known_grant grant;     /* The grant under which the call will run. */
    char request[GRANT_ID_TEXT_SIZE]; /* The ID of the access request that the call waits for, or that was denied. */
    char refused_use_grant[GRANT_ID_TEXT_SIZE];
    struct lapse_error refusal; /* Why the cluster refused a use of `refused_use_grant`, or an extension. */
    struct mcp_uses *uses;
    bool is_last_use;
    bool is_unfinished;   /* The authorization is retained, and its call has no outcome yet. */
    const char *advisory; /* For the record of an unfinished call. */
    char reported_denials[MCP_AGENT_REPORTED_DENIALS]
                         [GRANT_ID_TEXT_SIZE]; /* The worker's copy of the AI agent's reported denials. */
    struct mcp_authz_response response;        /* `verdict` is NULL until there is a response. */
    char text[MCP_TEXT_SIZE];

    /* The renewal of a permitted call's grant. */
    LIST_ENTRY(mcp_authz) in_running;
    bool is_running; /* The authorization is linked into the list of running calls by `in_running`. */
    /* When to check next whether the grant needs an extension, by clock_boot_ms; INT64_MAX if it cannot be extended. */
    int64_t renew_at_ms;
    struct mcp_authz *renewal; /* The authorization that is requesting an extension, or NULL. */

    /* The following members hold the list that mcp_access_list filters, or the items that mcp_access_admit tests. */
    void (*listed_callback)(void *arg);
    json_t *result, *entries;
    enum mcp_kind kind;
    struct mcp_listed *listed;
    size_t n_listed;

    /* The job that runs on a worker, and its deadline. `job.owner` stands for the AI agent's subject. */
    struct worker_job job;
    int64_t job_until_ms;
};

struct mcp_access {
    struct enforcement_point *point;
    struct lapse_client *client;
    char server[LIMIT_RESOURCE + 1];         /* "mcp/SERVER" */
    uint64_t logged_names[MCP_LOGGED_NAMES]; /* Hashes of names that were logged as omitted from a list. */
    struct mcp_access_config config;
    struct worker_pool *query_workers, *spenders;
    struct time_debts debts; /* Each subject's use of the loop. */
    _Atomic(bool) closing;
    pthread_mutex_t lock; /* Protects `ready`. */
    struct mcp_authz_queue ready, waiting;
    struct async_notify wake;
    uv_timer_t timer, renewal_timer;
    LIST_HEAD(, mcp_authz) running;
    LIST_HEAD(, mcp_uses) uses;
    struct mcp_agent_state *agents; /* Hash table by key. */
    TAILQ_HEAD(, mcp_agent_state) idle;
    uint32_t n_idle;
};

/* --- access.c ----------------------------------------------------------------------------------------------------- */

/* Creates an authorization, which the caller fills. The loop processes it later. */
struct mcp_authz *mcp_authz_new(struct mcp_access *access, enum mcp_authz_purpose purpose,
                                const struct mcp_agent *agent, void *arg);
/* Returns a guard query with all of the AI agent's credentials. It points into `agent`. */
struct lapse_guard_query mcp_query_of(const struct mcp_agent *agent, const char *resource, const char *action);

/* --- access_agents.c ---------------------------------------------------------------------------------------------- */

struct mcp_agent_state *mcp_agent_hold(struct mcp_access *access, const struct mcp_agent *agent);
void mcp_agent_release(struct mcp_access *access, struct mcp_agent_state *known);
/* Returns true if both have the same subject and credentials. */
bool mcp_agent_is_same(const struct mcp_agent *a, const struct mcp_agent *b);
void mcp_agents_free(struct mcp_access *access);
/* Returns a cached grant for the target, or NULL. Clear its ID to evict it. */
struct mcp_known_grant *mcp_agent_grant(struct mcp_agent_state *known, const struct mcp_target *target);

/* --- access_cluster.c --------------------------------------------------------------------------------------------- */

/* Refuses a call with this verdict and message. */
void mcp_authz_refuse(struct mcp_authz *authz, const char *verdict, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Like mcp_authz_refuse, for a verdict of the guard. */
void mcp_authz_refuse_as_guard(struct mcp_authz *authz, const char *verdict);
/* Runs on a worker and finds or requests a grant. It sets one of these members:
 * - `grant`, which the guard then has in its cache.
 * - `response`, which is "PENDING" while an approver has to decide. Its outcome may be MCP_UNLESS_UNKNOWN.
 * - `awaits_expiry`. */
void mcp_cluster_find_grant(struct mcp_authz *authz);
/* Runs on a worker. Replaces `grant` with its extension, which the guard then has in its cache, or sets a response. The
 * response is "NO_GRANT" for a grant that no gateway has requested. */
void mcp_cluster_extend(struct mcp_authz *authz);
/* Runs on a worker. Sets a refusal in `response` unless the AI agent has or may request one of the `listed` items. */
void mcp_cluster_admit(struct mcp_authz *authz);
/* Runs on a worker and spends a use of `grant`. Sets `refused_use_grant` if the cluster refuses, and a response for
 * other failures. */
void mcp_cluster_spend(struct mcp_authz *authz);
/* Runs on a worker. */
lapse_result mcp_cluster_preview(struct mcp_authz *authz, const struct lapse_preview_item *items, size_t n,
                                 struct lapse_preview *preview, struct lapse_error *error) LAPSE_MUST_USE;

/* --- access_list.c ------------------------------------------------------------------------------------------------ */

/* Sets `listed` to the server's whole subtree, once for each action that a call can require. */
void mcp_list_whole_server(struct mcp_authz *authz);
/* Runs on a worker, and queries the cluster for the availability of the entries. */
void mcp_list_preview(struct mcp_authz *authz);
/* Filters and annotates the list according to the known availability. */
void mcp_list_finish(struct mcp_authz *authz);

/* --- access_renewal.c --------------------------------------------------------------------------------------------- */

/* Starts or stops extending the grant of one authorization that has a session. */
void mcp_renewal_set(struct mcp_authz *authz, bool is_running);
/* Returns how much time a grant of this duration must have left for a call to start under it. */
int64_t mcp_renewal_start_ms(int64_t duration_ms);

#endif
