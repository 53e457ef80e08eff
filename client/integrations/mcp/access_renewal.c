/* Extends the grant of a running call shortly before it expires, and moves the call's session to the extension.
 *
 *   running --the deadline is near--> a renewal authorization --extension--> the session moves --> running
 *                                           |--timeout--> retried
 *                                           '--refused--> the call is terminated at the deadline
 *
 * The cluster decides whether an extension is allowed (store/operations/presenters.c). A session that has lost access
 * cannot move, so an extension never revives a call. */
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/integrations/mcp/access_internal.h"

#define RENEWAL_POLL_MS 100
#define RENEWAL_RETRY_MS 250

int64_t mcp_renewal_start_ms(int64_t duration_ms)
{
    return min_i64(LIMIT_MCP_START_MS, duration_ms / 4);
}

static int64_t time_left_ms(struct lapse_guard_session *session)
{
    struct lapse_guard_session_status status = {.left_ms = INT64_MAX};
    if (session != NULL)
        lapse_guard_session_get_status(session, &status);
    return status.left_ms;
}

/* Returns true if the token has expired with its grant, and the call continues because that grant was extended. */
static bool has_outlived_token(const struct mcp_authz *authz)
{
    struct lapse_guard_query query = mcp_query_of(&authz->agent, authz->target.resource, authz->target.action);
    struct lapse_guard_decision decision;
    query.identity_only = query.dry_run = true;
    if (authz->token_session == NULL || lapse_guard_check(authz->access->point->guard, &query, &decision))
        return false;
    return (strcmp(decision.verdict, "PAST_DEADLINE") == 0 || strcmp(decision.verdict, "UNKNOWN_TOKEN") == 0) &&
           lapse_guard_session_is_valid(authz->token_session);
}

static void on_renewal(void *arg, const struct mcp_authz_response *response)
{
    struct mcp_authz *authz = arg;
    const struct mcp_authz *renewal = authz->renewal;
    const char *verdict = response->verdict == NULL ? "" : response->verdict;
    authz->renew_at_ms = clock_boot_ms() + RENEWAL_RETRY_MS;
    if (response->outcome == MCP_PERMITTED) {
        /* Ignore a failure, which also occurs if the guard has already moved the session to the extension. */
        (void)lapse_guard_session_move(authz->session, renewal->grant.id);
        authz->grant = renewal->grant;
    } else if (strcmp(verdict, "CLUSTER_TIMEOUT") != 0 && strcmp(verdict, "BUSY") != 0 &&
               !(renewal->agent.has_token && has_outlived_token(authz))) {
        authz->renew_at_ms = INT64_MAX;
        if (strcmp(verdict, "NO_GRANT") != 0)
            log_warn("cannot extend the grant of a running call", LOG_STR("grant", authz->grant.id),
                     LOG_STR("subject", authz->agent.subject), LOG_STR("error", renewal->refusal.message));
    }
    mcp_authz_free(authz->renewal);
    authz->renewal = NULL;
}

/* Finds the grant under which the call runs now. The session of an AI agent without a token is not pinned to a grant,
 * so the guard may have moved it to an extension that another call requested. */
static void find_current_grant(const struct mcp_authz *authz, struct mcp_known_grant *grant)
{
    struct lapse_guard_query query = mcp_query_of(&authz->agent, authz->target.resource, authz->target.action);
    struct lapse_guard_decision decision;
    query.dry_run = true;
    *grant = authz->grant;
    if (!authz->agent.has_token && lapse_guard_check(authz->access->point->guard, &query, &decision))
        memcpy(grant->id, decision.grant, sizeof grant->id);
}

/* Requests an extension if the authorization's grant expires soon, and otherwise sets the time of the next check. */
static void check_deadline(struct mcp_authz *authz, int64_t now_ms)
{
    const int64_t left_ms = time_left_ms(authz->session),
                  margin_ms = min_i64(LIMIT_MCP_RENEWAL_MS, authz->duration_ms / 2);
    const bool is_token_grant = authz->agent.has_token && authz->token_session == NULL;
    if (left_ms > margin_ms) {
        /* Recheck regularly, because the estimate of cluster time can change. */
        authz->renew_at_ms = now_ms + min_i64(left_ms - margin_ms, margin_ms / 2);
    } else if (left_ms == 0 || is_token_grant) {
        authz->renew_at_ms = INT64_MAX; /* The call has lost access, or only a user can extend its grant. */
    } else if (time_left_ms(authz->token_session) <= left_ms) {
        authz->renew_at_ms = now_ms + RENEWAL_RETRY_MS; /* The token expires first, unless its grant is extended. */
    } else {
        /* The cluster rejects an expired token. The extension needs none, because it inherits its task. */
        struct mcp_agent agent = authz->agent;
        agent.has_token = agent.has_token && !has_outlived_token(authz);
        authz->renewal = mcp_authz_new(authz->access, AUTHZ_FOR_RENEWAL, &agent, authz);
        authz->renewal->callback = on_renewal;
        authz->renewal->target = authz->target;
        find_current_grant(authz, &authz->renewal->grant);
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct mcp_access *access = timer->data;
    const int64_t now_ms = clock_boot_ms();
    for (struct mcp_authz *authz = LIST_FIRST(&access->running); authz != NULL; authz = LIST_NEXT(authz, in_running))
        if (authz->renewal == NULL && now_ms >= authz->renew_at_ms)
            check_deadline(authz, now_ms);
    if (LIST_EMPTY(&access->running))
        CHECK(uv_timer_stop(timer) == 0);
}

void mcp_renewal_set(struct mcp_authz *authz, bool is_running)
{
    struct mcp_access *access = authz->access;
    is_running = is_running && authz->requests && !authz->dry_run;
    if (is_running == authz->is_running)
        return;
    authz->is_running = is_running;
    if (!is_running) {
        LIST_REMOVE(authz, in_running);
        mcp_authz_free(authz->renewal);
        authz->renewal = NULL;
        return;
    }
    LIST_INSERT_HEAD(&access->running, authz, in_running);
    if (!uv_is_active((uv_handle_t *)&access->renewal_timer))
        CHECK(uv_timer_start(&access->renewal_timer, on_timer, RENEWAL_POLL_MS, RENEWAL_POLL_MS) == 0);
}
