/* The guard sessions of completed calls. See mcp_retained in access.h.
 *
 * A call's sessions are not closed and started again, so no revocation can be missed in between. Only their records in
 * the cluster are completed. */
#include "base/check.h"
#include "client/integrations/mcp/access_internal.h"
#include "client/lib/guard/deferred_sessions.h"

/* Returns true if a retained authorization has the same credentials, target and grant, and thus loses access when
 * `authz` does. */
static bool is_represented(const struct mcp_retained *retained, const struct mcp_authz *authz)
{
    const struct mcp_authz *other = retained->authorizations;
    while (other != NULL &&
           (strcmp(other->grant.id, authz->grant.id) != 0 ||
            strcmp(other->target.resource, authz->target.resource) != 0 ||
            strcmp(other->target.action, authz->target.action) != 0 ||
            !mcp_agent_is_same(&other->agent, &authz->agent) || !lapse_guard_session_is_valid(other->session)))
        other = other->next;
    return other != NULL;
}

void mcp_retained_add(struct mcp_retained *retained, struct mcp_authz *authz, enum lapse_tool_call_outcome outcome,
                      const char *advisory)
{
    for (struct mcp_authz *next; authz != NULL; authz = next) {
        next = authz->next;
        authz->first = authz;
        authz->next = NULL;
        authz->is_unfinished = outcome == LAPSE_TOOL_CALL_CANCEL_REQUESTED;
        authz->advisory = authz->is_unfinished ? advisory : NULL;
        if (!authz->is_unfinished && is_represented(retained, authz) && mcp_authz_may_pass(authz)) {
            mcp_authz_close_sessions(authz, outcome, advisory);
            mcp_authz_free(authz);
            continue;
        }
        const struct lapse_guard_session_result result = {
            .tool_call_outcome = outcome, .advisory = advisory, .companion = authz->token_session};
        if (!authz->is_unfinished)
            guard_session_finish_record(authz->session, &result);
        authz->next = retained->authorizations;
        retained->authorizations = authz;
        retained->n++;
    }
}

static void close_retained(struct mcp_authz *authz, enum lapse_tool_call_outcome outcome, const char *failure)
{
    struct lapse_guard_session_result result = {
        .failure = failure, .advisory = authz->advisory, .companion = authz->token_session};
    if (authz->is_unfinished)
        result.tool_call_outcome = outcome;
    if (authz->session != NULL)
        lapse_guard_session_close(authz->session, &result);
    authz->session = authz->token_session = NULL;
}

void mcp_retained_close(struct mcp_retained *retained, enum lapse_tool_call_outcome outcome, const char *failure)
{
    for (struct mcp_authz *authz = retained->authorizations; authz != NULL; authz = authz->next)
        close_retained(authz, outcome, failure);
    mcp_authz_free(retained->authorizations);
    *retained = (struct mcp_retained){0};
}
