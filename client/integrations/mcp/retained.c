/* Ties a server process that the gateway has started to the grants of the calls that it has completed.
 *
 * A tool can leave a background job, in another process or in the server itself. The only evidence that the job has
 * stopped is that all processes of the server have exited. The core therefore retains the guard sessions of a completed
 * call until then, and terminates the server when one of them loses access. A cancelled call that gets no response is
 * retained in the same way, and the server's exit decides its outcome.
 * See client/integrations/mcp/README.md#background-jobs. */
#include "base/clock.h"
#include "client/integrations/mcp/core_internal.h"
#include "client/integrations/mcp/limits.h"

void mcp_call_retain(struct mcp_call *call, enum lapse_tool_call_outcome outcome, const char *advisory)
{
    struct mcp_session *session = call->session;
    if (session->retained.n == 0)
        LIST_INSERT_HEAD(&session->core->retaining, session, in_retaining);
    mcp_retained_add(&session->retained, call->authz, outcome, advisory);
    if (outcome == LAPSE_TOOL_CALL_CANCEL_REQUESTED) {
        session->n_unfinished++;
    } else {
        session->retained_at_ms = clock_boot_ms();
        session->core->verdicts[outcome]++;
    }
    call->authz = NULL;
}

/* Returns true if terminating the server would interrupt a call that a grant still allows. */
static bool has_valid_call(const struct mcp_session *session)
{
    const struct mcp_call *call;
    TAILQ_FOREACH (call, &session->calls, in_session)
        if (call->has_permit && (call->state == CALL_RUNNING || call->state == CALL_REPEATING) &&
            mcp_authz_may_pass(call->authz))
            return true;
    return false;
}

void mcp_call_renew_cancelled(struct mcp_call *call)
{
    mcp_authz_set_running(call->authz, has_valid_call(call->session));
}

/* Returns why the session's server must be terminated now, or NULL. */
static const char *find_reason_to_kill(const struct mcp_session *session, bool is_busy)
{
    if (session->front == NULL)
        return "the session was closed";
    if (!mcp_authz_may_pass(session->retained.authorizations))
        return "an earlier call of this server has lost its access";
    if (session->retained.n > (is_busy ? 2 : 1) * LIMIT_MCP_RETAINED)
        return "the server has run calls for too many grants and resources";
    return NULL;
}

void mcp_session_check_retained(struct mcp_session *session)
{
    struct mcp_retained *retained = &session->retained;
    if (retained->n == 0)
        return;
    const bool is_busy = has_valid_call(session);
    const char *reason = find_reason_to_kill(session, is_busy);
    const bool is_in_use = is_busy || clock_boot_ms() - session->retained_at_ms < LIMIT_MCP_RETAINED_RENEWAL_MS;
    mcp_authz_set_running(retained->authorizations, reason == NULL && is_in_use);
    if (reason != NULL)
        session->core->options.server_ops->kill(session->link, reason);
}

void mcp_core_check_retained(struct mcp_core *core)
{
    struct mcp_session *session;
    LIST_FOREACH (session, &core->retaining, in_retaining)
        mcp_session_check_retained(session);
}

int64_t mcp_session_retained_ms(const struct mcp_session *session)
{
    return session->retained.n == 0 ? -1 : mcp_authz_get_status(session->retained.authorizations).left_ms;
}

void mcp_server_exited(struct mcp_session *session, enum mcp_stop_outcome stop_outcome, const char *reason)
{
    const bool is_dead = stop_outcome == MCP_STOP_DEAD;
    const enum lapse_tool_call_outcome outcome =
        is_dead && !session->core->options.is_relayed ? LAPSE_TOOL_CALL_KILLED : LAPSE_TOOL_CALL_CANCEL_REQUESTED;
    if (session->retained.n > 0)
        LIST_REMOVE(session, in_retaining);
    mcp_retained_close(&session->retained, outcome, is_dead ? NULL : reason);
    session->core->verdicts[outcome] += session->n_unfinished;
    session->n_unfinished = 0;
    for (struct mcp_call *call = TAILQ_FIRST(&session->calls), *next; call != NULL; call = next) {
        next = TAILQ_NEXT(call, in_session);
        /* The back end does not track a call between two rounds, so it reports no outcome for that call. */
        const bool may_have_job = call->has_run && call->state == CALL_REPEATING && !is_dead;
        call->has_run = false;
        if (may_have_job)
            mcp_call_finish(call, LAPSE_TOOL_CALL_CANCEL_REQUESTED);
    }
    if (session->front == NULL)
        async_notify_send(&session->core->notify);
}
