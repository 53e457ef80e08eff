/* Extends the grant of a running call shortly before it expires, and moves the call's session to the extension.
 *
 *   running --the deadline is near--> a renewal ask --extension--> the session moves --> running
 *                                           |--timeout--> retried
 *                                           '--refused--> the call is terminated at the deadline
 *
 * The cluster decides whether an extension is allowed (store/operations/presenters.c). A session that has lost access
 * cannot move, so an extension never revives a call. */
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/enforce/mcp/access_internal.h"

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

static void on_renewal(void *arg, const struct mcp_answer *response)
{
    struct mcp_ask *ask = arg;
    const struct mcp_ask *renewal = ask->renewal;
    const char *verdict = response->verdict == NULL ? "" : response->verdict;
    ask->renew_at_ms = clock_boot_ms() + RENEWAL_RETRY_MS;
    if (response->outcome == MCP_PERMITTED) {
        /* Ignore a failure, which also occurs if the guard has already moved the session to the extension. */
        (void)lapse_guard_session_move(ask->session, renewal->grant.id);
        ask->grant = renewal->grant;
    } else if (strcmp(verdict, "CLUSTER_TIMEOUT") != 0 && strcmp(verdict, "BUSY") != 0) {
        ask->renew_at_ms = INT64_MAX;
        if (strcmp(verdict, "NO_GRANT") != 0)
            log_warn("cannot extend the grant of a running call", LOG_STR("grant", ask->grant.id),
                     LOG_STR("subject", ask->agent.subject), LOG_STR("error", renewal->refusal.message));
    }
    mcp_ask_free(ask->renewal);
    ask->renewal = NULL;
}

/* Finds the grant under which the call runs now. The session of an AI agent without a token is not pinned to a grant,
 * so the guard may have moved it to an extension that another call requested. */
static void find_current_grant(const struct mcp_ask *ask, struct mcp_known_grant *grant)
{
    struct lapse_guard_query query = mcp_query_of(&ask->agent, ask->target.resource, ask->target.action);
    struct lapse_guard_decision decision;
    query.dry_run = true;
    *grant = ask->grant;
    if (!ask->agent.has_token && lapse_guard_check(ask->access->point->guard, &query, &decision))
        memcpy(grant->id, decision.grant, sizeof grant->id);
}

/* Requests an extension if the ask's grant expires soon, and otherwise sets the time of the next check. */
static void check_deadline(struct mcp_ask *ask, int64_t now_ms)
{
    const int64_t left_ms = time_left_ms(ask->session), margin_ms = min_i64(LIMIT_MCP_RENEWAL_MS, ask->duration_ms / 2);
    if (left_ms > margin_ms) {
        /* Recheck regularly, because the estimate of cluster time can change. */
        ask->renew_at_ms = now_ms + min_i64(left_ms - margin_ms, margin_ms / 2);
    } else if (left_ms == 0 || time_left_ms(ask->token_session) <= left_ms) {
        ask->renew_at_ms = INT64_MAX; /* The call has lost access, or will lose access when its token expires. */
    } else {
        ask->renewal = mcp_ask_new(ask->access, ASK_FOR_RENEWAL, &ask->agent, ask);
        ask->renewal->callback = on_renewal;
        ask->renewal->target = ask->target;
        find_current_grant(ask, &ask->renewal->grant);
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct mcp_access *access = timer->data;
    const int64_t now_ms = clock_boot_ms();
    for (struct mcp_ask *ask = LIST_FIRST(&access->running); ask != NULL; ask = LIST_NEXT(ask, in_running))
        if (ask->renewal == NULL && now_ms >= ask->renew_at_ms)
            check_deadline(ask, now_ms);
    if (LIST_EMPTY(&access->running))
        CHECK(uv_timer_stop(timer) == 0);
}

void mcp_renewal_set(struct mcp_ask *ask, bool is_running)
{
    struct mcp_access *access = ask->access;
    is_running = is_running && ask->requests && !ask->dry_run;
    if (is_running == ask->is_running)
        return;
    ask->is_running = is_running;
    if (!is_running) {
        LIST_REMOVE(ask, in_running);
        mcp_ask_free(ask->renewal);
        ask->renewal = NULL;
        return;
    }
    LIST_INSERT_HEAD(&access->running, ask, in_running);
    if (!uv_is_active((uv_handle_t *)&access->renewal_timer))
        CHECK(uv_timer_start(&access->renewal_timer, on_timer, RENEWAL_POLL_MS, RENEWAL_POLL_MS) == 0);
}
