/* The guard sessions of completed calls. See mcp_retained in access.h.
 *
 * A call's sessions are not closed and started again, so no revocation can be missed in between. Only their records in
 * the cluster are completed. */
#include "base/check.h"
#include "base/minmax.h"
#include "client/enforce/mcp/access_internal.h"
#include "client/lib/guard/deferred_sessions.h"

/* Returns true if a retained ask has the same credentials, target and grant, and thus loses access when `ask` does. */
static bool is_represented(const struct mcp_retained *retained, const struct mcp_ask *ask)
{
    const struct mcp_ask *other = retained->asks;
    while (other != NULL &&
           (strcmp(other->grant.id, ask->grant.id) != 0 || strcmp(other->target.resource, ask->target.resource) != 0 ||
            strcmp(other->target.action, ask->target.action) != 0 || !mcp_agent_is_same(&other->agent, &ask->agent) ||
            !lapse_guard_session_is_valid(other->session)))
        other = other->next;
    return other != NULL;
}

void mcp_retained_add(struct mcp_retained *retained, struct mcp_ask *ask, enum lapse_tool_call_outcome outcome,
                      const char *advisory)
{
    for (struct mcp_ask *next; ask != NULL; ask = next) {
        next = ask->next;
        ask->first = ask;
        ask->next = NULL;
        if (is_represented(retained, ask) && mcp_ask_may_pass(ask)) {
            mcp_ask_close_sessions(ask, outcome, advisory);
            mcp_ask_free(ask);
            continue;
        }
        const struct lapse_guard_session_result result = {
            .tool_call_outcome = outcome, .advisory = advisory, .companion = ask->token_session};
        guard_session_finish_record(ask->session, &result);
        ask->next = retained->asks;
        retained->asks = ask;
        retained->n++;
    }
}

/* Updates `total` with one session, which may be NULL. */
static void add_status(struct mcp_retained_status *total, struct lapse_guard_session *session)
{
    struct lapse_guard_session_status status;
    if (session == NULL)
        return;
    lapse_guard_session_get_status(session, &status);
    const char *reason = status.end_reason;
    if (reason == NULL)
        total->left_ms = min_i64(total->left_ms, status.left_ms);
    else if (strcmp(reason, "EXPIRED") == 0 || strcmp(reason, "EXHAUSTED") == 0 || strcmp(reason, "COMPLETED") == 0)
        total->has_expired = true;
    else
        total->has_revoked = true;
}

struct mcp_retained_status mcp_retained_get_status(const struct mcp_retained *retained)
{
    struct mcp_retained_status total = {.left_ms = INT64_MAX};
    for (const struct mcp_ask *ask = retained->asks; ask != NULL; ask = ask->next) {
        add_status(&total, ask->session);
        add_status(&total, ask->token_session);
    }
    return total;
}

void mcp_retained_expose(struct mcp_retained *retained, const char *reason)
{
    for (struct mcp_ask *ask = retained->asks; ask != NULL; ask = ask->next) {
        struct lapse_guard_session *const sessions[] = {ask->session, ask->token_session};
        for (size_t i = 0; i < ARRAY_LEN(sessions); i++)
            if (sessions[i] != NULL && !lapse_guard_session_is_valid(sessions[i])) {
                lapse_guard_session_failed(sessions[i], reason);
                ask->is_exposed = true;
            }
    }
}

static void close_retained(struct mcp_ask *ask, const char *failure)
{
    const struct lapse_guard_session_result result = {.failure = failure, .companion = ask->token_session};
    if (ask->session != NULL)
        lapse_guard_session_close(ask->session, &result);
    ask->session = ask->token_session = NULL;
}

void mcp_retained_close(struct mcp_retained *retained, const char *failure)
{
    /* Resolve the exposures first, because the guard confirms a revocation as soon as the other sessions are closed. */
    for (struct mcp_ask *ask = retained->asks; ask != NULL; ask = ask->next)
        if (ask->is_exposed)
            close_retained(ask, failure);
    for (struct mcp_ask *ask = retained->asks; ask != NULL; ask = ask->next)
        close_retained(ask, failure);
    mcp_ask_free(retained->asks);
    *retained = (struct mcp_retained){0};
}
