/* Sessions and their limits, and the guard's termination requests, which arrive on another thread. See core.h. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/integrations/mcp/core_internal.h"
#include "client/integrations/mcp/limits.h"
#include "proto/grant/reasons.h"

/* Slow calls are reported in batches, because the exposures of a large revocation can overflow one report of the guard.
 * The revocation would then be FAILED until the next report. */
#define REPORT_BATCH_CALLS 32
#define REPORT_BATCH_MS 50

struct ending {
    STAILQ_ENTRY(ending) entry;
    uintptr_t serial;
    char text[1024];
};

struct mcp_call *mcp_core_find_call(struct mcp_core *core, uintptr_t serial)
{
    struct mcp_call *call;
    HASH_FIND(hh, core->calls, &serial, sizeof serial, call);
    return call;
}

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

struct mcp_session *mcp_session_open(struct mcp_core *core, const struct mcp_agent *agent,
                                     const struct mcp_front_ops *ops, void *owner)
{
    struct subject_usage *share;
    LIST_FOREACH (share, &core->shares, entry)
        if (strcmp(share->subject, agent->subject) == 0)
            break;
    if (core->stopping || core->n_sessions >= LIMIT_MCP_SESSIONS ||
        (share != NULL && share->sessions >= core->options.sessions_per_agent))
        return NULL;
    if (share == NULL) {
        share = mem_calloc(1, sizeof *share);
        memcpy(share->subject, agent->subject, sizeof share->subject);
        LIST_INSERT_HEAD(&core->shares, share, entry);
    }
    share->refs++;
    share->sessions++;
    core->n_sessions++;
    struct mcp_session *session = mem_alloc(sizeof *session);
    *session = (struct mcp_session){.core = core, .share = share, .agent = *agent, .front = ops, .owner = owner};
    TAILQ_INIT(&session->calls);
    TAILQ_INSERT_TAIL(&core->open, session, entry);
    return session;
}

void mcp_session_send(struct mcp_session *session, struct mcp_call *call, const json_t *message)
{
    const struct mcp_core_options *options = &session->core->options;
    if (!session->linked)
        session->link = options->server_ops->open(options->server, session);
    session->linked = true;
    options->server_ops->send(session->link, call, message);
}

void mcp_session_listen(struct mcp_session *session, bool listens)
{
    const struct mcp_server_ops *ops = session->core->options.server_ops;
    session->presence = listens ? MCP_CONNECTED : MCP_DISCONNECTED;
    if (session->linked && ops->listen != NULL)
        ops->listen(session->link, listens);
}

enum mcp_presence mcp_session_presence(const struct mcp_session *session)
{
    return session->presence;
}

const char *mcp_session_subject(const struct mcp_session *session)
{
    return session->share->subject;
}

const char *mcp_session_version(const struct mcp_session *session)
{
    return session->version;
}

void mcp_session_close(struct mcp_session *session)
{
    struct mcp_core *core = session->core;
    session->front = NULL;
    session->share->sessions--;
    core->n_sessions--;
    TAILQ_REMOVE(&core->open, session, entry);
    TAILQ_INSERT_TAIL(&core->closed, session, entry);
    for (struct mcp_call *call = TAILQ_FIRST(&session->calls), *next; call != NULL; call = next) {
        next = TAILQ_NEXT(call, in_session);
        mcp_call_cancel(call, true);
    }
    async_notify_send(&core->notify);
}

/* Frees a closed session once it has no calls left, and the server that ran its calls has exited. */
static void session_reap(struct mcp_session *session)
{
    mcp_session_check_retained(session);
    if (!TAILQ_EMPTY(&session->calls) || session->retained.n > 0)
        return;
    if (session->linked)
        session->core->options.server_ops->close(session->link);
    TAILQ_REMOVE(&session->core->closed, session, entry);
    if (--session->share->refs == 0) {
        LIST_REMOVE(session->share, entry);
        free(session->share);
    }
    for (uint32_t i = 0; i < session->n_server_requests; i++)
        json_decref(session->server_requests[i].id);
    free(session->server_requests);
    free(session);
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

void mcp_core_on_end_session(struct mcp_core *core, struct lapse_guard_session *session,
                             const struct lapse_guard_termination *ending)
{
    struct ending *notice = mem_alloc(sizeof *notice);
    notice->serial = (uintptr_t)lapse_guard_session_data(session);
    const char *failure = reason_point_failure(ending->reason);
    if (failure != NULL)
        (void)snprintf(notice->text, sizeof notice->text,
                       "Lapse has stopped this call, because the gateway %s (%s). The call may have had an effect. Try "
                       "again later.",
                       failure, ending->reason);
    else
        (void)snprintf(
            notice->text, sizeof notice->text,
            "Lapse has stopped this call, because access has ended: %s (%s%s%.500s; grant %s). The call may have "
            "had an effect. Do not repeat it or look for another way. Tell the person you work for.",
            reason_text(ending->reason), ending->reason, *ending->detail == '\0' ? "" : ": ", ending->detail,
            ending->grant);
    CHECK(pthread_mutex_lock(&core->lock) == 0);
    STAILQ_INSERT_TAIL(&core->endings, notice, entry);
    if (!core->is_notify_closed)
        async_notify_send(&core->notify);
    CHECK(pthread_mutex_unlock(&core->lock) == 0);
}

static uint32_t count_resolvable_calls(const struct mcp_core *core)
{
    uint32_t n = 0;
    for (const struct mcp_call *call = core->calls; call != NULL; call = call->hh.next)
        n += call->report == REPORT_RESOLVABLE;
    return n;
}

/* Reports the calls that a server at a URL has not stopped in time. The back end keeps cancelling them. */
static void report_slow_calls(uv_timer_t *timer)
{
    struct mcp_core *core = CONTAINER_OF(timer, struct mcp_core, report_timer);
    const int64_t now_ms = clock_boot_ms();
    int64_t next_ms = INT64_MAX;
    uint32_t n_resolvable = count_resolvable_calls(core), n_reported = 0;
    for (struct mcp_call *call = core->calls; call != NULL; call = call->hh.next) {
        if (call->report_ms > now_ms)
            next_ms = min_i64(next_ms, call->report_ms);
        if (call->report_ms == 0 || call->report_ms > now_ms)
            continue;
        if (++n_reported > REPORT_BATCH_CALLS) {
            next_ms = now_ms + REPORT_BATCH_MS;
            break;
        }
        call->report_ms = 0;
        if (call->report == REPORT_NONE)
            call->report = n_resolvable++ < LIMIT_MCP_RESOLVABLE_CALLS ? REPORT_RESOLVABLE : REPORT_FINAL;
        if (call->report == REPORT_RESOLVABLE)
            mcp_authz_report_unconfirmed(call->authz, mcp_call_advisory(call));
        else
            mcp_authz_close_sessions(call->authz, LAPSE_TOOL_CALL_CANCEL_REQUESTED, mcp_call_advisory(call));
    }
    if (next_ms != INT64_MAX)
        CHECK(uv_timer_start(timer, report_slow_calls, (uint64_t)(next_ms - now_ms), 0) == 0);
}

static void schedule_report(struct mcp_core *core, struct mcp_call *call)
{
    if (core->options.server_ops->kill != NULL || !call->has_permit || call->report_ms != 0 ||
        call->report == REPORT_FINAL)
        return;
    call->report_ms = clock_boot_ms() + core->options.report_ms;
    if (!uv_is_active((uv_handle_t *)&core->report_timer))
        CHECK(uv_timer_start(&core->report_timer, report_slow_calls, core->options.report_ms, 0) == 0);
}

static void process_terminations(struct mcp_core *core)
{
    struct ending_queue endings = STAILQ_HEAD_INITIALIZER(endings);
    bool has_finished_call = false;
    CHECK(pthread_mutex_lock(&core->lock) == 0);
    STAILQ_CONCAT(&endings, &core->endings);
    CHECK(pthread_mutex_unlock(&core->lock) == 0);
    for (struct ending *notice = STAILQ_FIRST(&endings), *next; notice != NULL; notice = next) {
        struct mcp_call *call = mcp_core_find_call(core, notice->serial);
        has_finished_call |= call == NULL;
        if (call != NULL)
            schedule_report(core, call);
        /* A cancelled call is retained, so that the exit of its server decides its outcome. */
        if (call != NULL && call->state == CALL_CANCELLED && call->has_run)
            mcp_call_finish(call, LAPSE_TOOL_CALL_CANCEL_REQUESTED);
        else if (call != NULL)
            mcp_call_end_access(call, notice->text);
        next = STAILQ_NEXT(notice, entry);
        free(notice);
    }
    if (has_finished_call)
        mcp_core_check_retained(core);
}

static void on_notify(struct async_notify *notify)
{
    struct mcp_core *core = CONTAINER_OF(notify, struct mcp_core, notify);
    process_terminations(core);
    for (struct mcp_session *session = TAILQ_FIRST(&core->closed), *next; session != NULL; session = next) {
        next = TAILQ_NEXT(session, entry);
        session_reap(session);
    }
    if (!core->stopping || !TAILQ_EMPTY(&core->open) || !TAILQ_EMPTY(&core->closed))
        return;
    CHECK(pthread_mutex_lock(&core->lock) == 0);
    core->is_notify_closed = true;
    CHECK(pthread_mutex_unlock(&core->lock) == 0);
    async_notify_close(&core->notify, NULL);
    uv_close((uv_handle_t *)&core->report_timer, NULL);
    core->stopped(core->stopped_arg);
}

/* `visit` may free its own call, but no other. */
static void each_call(struct mcp_core *core, void (*visit)(struct mcp_call *call))
{
    struct mcp_call *call, *next;
    HASH_ITER (hh, core->calls, call, next)
        visit(call);
}

static void check_call(struct mcp_call *call)
{
    struct lapse_error error;
    bool overdue = clock_boot_ms() - call->since_ms > LIMIT_MCP_CANCELLED_MS;
    if (call->lookup_for != 0 && clock_boot_ms() - call->since_ms > LIMIT_MCP_LOOKUP_MS) {
        mcp_lookup_continue(call, NULL);
        mcp_call_cancel(call, false);
        return;
    }
    if (overdue && (call->state == CALL_REPEATING || call->state == CALL_CANCELLED))
        mcp_call_finish(call,
                        call->state == CALL_REPEATING ? LAPSE_TOOL_CALL_COMPLETED : LAPSE_TOOL_CALL_CANCEL_REQUESTED);
    else if (call->state == CALL_CANCELLED && call->has_permit && call->has_run)
        mcp_call_renew_cancelled(call);
    else if (call->request.treatment == MCP_LISTEN &&
             !lapse_is_ok(mcp_access_identify(call->session->core->options.access, &call->agent, &error)))
        mcp_call_end_access(call, error.message);
}

void mcp_core_tick(struct mcp_core *core)
{
    each_call(core, check_call);
    mcp_core_check_retained(core);
    call_record_clear_if_idle(core->options.call_record, core->options.point->guard);
}

static void stop_for_shutdown(struct mcp_call *call)
{
    mcp_call_end_access(call,
                        "Lapse has stopped this call, because the gateway is shutting down. The call may have had an "
                        "effect. Connect again.");
}

void mcp_core_stop(struct mcp_core *core, void (*done)(void *arg), void *arg)
{
    CHECK(!core->stopping);
    core->stopping = true;
    core->stopped = done;
    core->stopped_arg = arg;
    each_call(core, stop_for_shutdown);
    async_notify_send(&core->notify);
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

struct mcp_core *mcp_core_new(const struct mcp_core_options *options)
{
    struct mcp_core *core = mem_calloc(1, sizeof *core);
    core->options = *options;
    TAILQ_INIT(&core->open);
    TAILQ_INIT(&core->closed);
    STAILQ_INIT(&core->endings);
    CHECK(pthread_mutex_init(&core->lock, NULL) == 0);
    CHECK(uv_timer_init(&options->point->loop, &core->report_timer) == 0);
    CHECK(async_notify_init(&core->notify, &options->point->loop, on_notify));
    return core;
}

void mcp_core_free(struct mcp_core *core)
{
    if (core == NULL)
        return;
    process_terminations(core);
    CHECK(pthread_mutex_destroy(&core->lock) == 0);
    free(core);
}

void mcp_core_write_metrics(struct mcp_core *core, struct exposition *page)
{
    static const char *const labels[] = {[LAPSE_TOOL_CALL_COMPLETED] = "outcome=\"completed\"",
                                         [LAPSE_TOOL_CALL_KILLED] = "outcome=\"killed\"",
                                         [LAPSE_TOOL_CALL_NOT_SENT] = "outcome=\"not_sent\"",
                                         [LAPSE_TOOL_CALL_CANCEL_REQUESTED] = "outcome=\"cancel_requested\""};
    exposition_number(page, "lapse_mcp_sessions", "gauge", "Open sessions of AI agents", core->n_sessions);
    exposition_number(page, "lapse_mcp_calls", "gauge",
                      "Requests that are waiting, running, or possibly still running on the MCP server", core->n_calls);
    exposition_metric(page, "lapse_mcp_calls_total", "counter", "Calls that require a grant, by outcome");
    exposition_sample(page, "lapse_mcp_calls_total", "outcome=\"refused\"", (double)core->calls_refused);
    for (size_t i = LAPSE_TOOL_CALL_COMPLETED; i < ARRAY_LEN(labels); i++)
        exposition_sample(page, "lapse_mcp_calls_total", labels[i], (double)core->verdicts[i]);
    exposition_number(page, "lapse_mcp_messages_refused_total", "counter",
                      "Messages from AI agents that were rejected for an unknown method or an exceeded limit",
                      (double)core->messages_refused);
    exposition_number(page, "lapse_mcp_messages_dropped_total", "counter",
                      "Messages from the MCP server that were not forwarded, such as late results",
                      (double)core->messages_dropped);
}
