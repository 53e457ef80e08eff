/* Calls that wait for the termination of a session.
 *
 *   TERMINATE_SESSION applied --> WAITING --SESSION_ENDED event-------------------> OK
 *                                    |--termination not verified-----------------> ABORTED "FAILED" or "NOT ENDED"
 *                                    |--point gone, terminates all its sessions--> OK
 *                                    |--point gone, session may still be open----> ABORTED "NOT ENDED: ..."
 *                                    '--timeout----------------------------------> DEADLINE_EXCEEDED
 *
 * With `returns_outcome`, FAILED and NOT ENDED are returned in the response instead. */
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/handlers/handlers_internal.h"
#include "proto/api/error_outcome.h"
#include "proto/model.h"
#include "store/exposures.h"

static void stop_waiting(struct core_call *call)
{
    CHECK(call->handlers->endings.n > 0);
    LIST_REMOVE(call, state.ending.in_endings);
    call->handlers->endings.n--;
}

/* `detail` explains an outcome other than OUTCOME_ENFORCED. Those outcomes are returned as errors, unless the caller
 * has set `returns_outcome`. */
static void respond_with_outcome(struct core_call *call, enum outcome outcome, const char *detail)
{
    if (outcome == OUTCOME_ENFORCED || call->state.ending.returns_outcome) {
        core_call_finish(call, PROTO_ENCODE(&call->response, end_session_response, PROTO_POINT(*call),
                                            .outcome = outcome, .detail = slice_str(detail)));
        return;
    }
    (void)lapse_fail(&call->error, LAPSE_ABORTED, "%s: %s", outcome == OUTCOME_FAILED ? "FAILED" : "NOT ENDED", detail);
    error_set_outcome(&call->error, outcome, 0);
    core_call_respond(call);
}

static void refuse_to_wait(struct core_call *call)
{
    (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE,
                     "the termination was committed, but this node cannot wait for its confirmation: check with `lapse "
                     "sessions` whether the session is still open");
    error_set_outcome(&call->error, OUTCOME_PENDING, 0);
    core_call_respond(call);
}

/* Responds for a session that is not in the store. The call may be a retry, or this node may have installed a snapshot
 * without the session. */
static void respond_unknown(struct core_call *call)
{
    char id[GRANT_ID_TEXT_SIZE];
    grant_id_format(call->write.grant, id);
    (void)lapse_fail(&call->error, LAPSE_ABORTED,
                     "the session is no longer open, but this node has not seen how it ended: see `lapse evidence %s`",
                     id);
    core_call_respond(call);
}

static void respond_unverified(struct core_call *call, enum outcome outcome, struct slice point, struct slice reason)
{
    struct lapse_error detail; /* lapse_fail truncates at a character boundary. */
    (void)lapse_fail(&detail, LAPSE_ABORTED, "%.*s: %.*s", (int)point.len, point.data, (int)reason.len, reason.data);
    respond_with_outcome(call, outcome, detail.message);
}

void session_wait_begin(struct core_call *call, const struct store_outcome *outcome)
{
    struct handlers *handlers = call->handlers;
    struct session session;
    const struct exposure *exposure;
    call->write.grant = outcome->grant;
    if (store_session_exposure(core_call_store(call), call->state.ending.session, &exposure)) {
        respond_unverified(call, exposure_outcome(exposure->kind), exposure->point, exposure->reason);
        return;
    }
    if (!store_session_get(core_call_store(call), call->state.ending.session, &session)) {
        respond_unknown(call);
        return;
    }
    if (handlers->endings.ended || handlers->endings.n == LIMIT_BARRIER_WAITS) {
        refuse_to_wait(call);
        return;
    }
    call->state.ending.instance = session.instance;
    LIST_INSERT_HEAD(&handlers->endings.calls, call, state.ending.in_endings);
    handlers->endings.n++;
    if (call->state.ending.until_us < handlers->endings.due_us)
        handlers->endings.due_us = call->state.ending.until_us;
}

/* A session that continues under another grant is still open. */
void session_waits_on_event(struct handlers *handlers, const struct store_event *event)
{
    bool ended = event->type == STORE_EVENT_SESSION_ENDED && grant_id_is_zero(event->session->other_grant);
    struct exposure exposure = {0};
    const bool is_exposed = !LIST_EMPTY(&handlers->endings.calls) && event->type == STORE_EVENT_EXPOSURE_OPENED &&
                            exposure_read(event->object->value, &exposure);
    for (struct core_call *next, *call = LIST_FIRST(&handlers->endings.calls); call != NULL; call = next) {
        next = LIST_NEXT(call, state.ending.in_endings);
        if (is_exposed && random_id_equal(&exposure.session.id, &call->state.ending.session) &&
            random_id_equal(&exposure.instance, &call->state.ending.instance)) {
            stop_waiting(call);
            respond_unverified(call, exposure_outcome(exposure.kind), exposure.point, exposure.reason);
        } else if (ended && random_id_equal(&event->session->id, &call->state.ending.session)) {
            stop_waiting(call);
            if (event->session->failure.len > 0)
                respond_unverified(call,
                                   event->session->tool_call_outcome == TOOL_CALL_CANCEL_REQUESTED ? OUTCOME_NOT_ENDED
                                                                                                   : OUTCOME_FAILED,
                                   event->session->point, event->session->failure);
            else
                respond_with_outcome(call, OUTCOME_ENFORCED, "");
        } else if (event->type == STORE_EVENT_POINT_ENDED &&
                   random_id_equal(&event->point->instance, &call->state.ending.instance)) {
            const struct point *point = event->point;
            char detail[LAPSE_ERROR_MESSAGE_SIZE];
            stop_waiting(call);
            if (point_leaves_open(point->termination, point->ended)) {
                (void)snprintf(detail, sizeof detail,
                               "%.*s is no longer registered, and the session may still be open there",
                               (int)point->id.len, (const char *)point->id.data);
                respond_with_outcome(call, OUTCOME_NOT_ENDED, detail);
            } else {
                respond_with_outcome(call, OUTCOME_ENFORCED, "");
            }
        }
    }
}

static void respond_timeout(struct core_call *call)
{
    struct session session;
    stop_waiting(call);
    if (!store_session_get(core_call_store(call), call->state.ending.session, &session)) {
        respond_unknown(call);
        return;
    }
    (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                     "PENDING: %.*s has not confirmed that it terminated the session. It may be disconnected or unable "
                     "to terminate it. Revoke the grant to deny further access",
                     (int)session.point.len, (const char *)session.point.data);
    error_set_outcome(&call->error, OUTCOME_PENDING, 0);
    core_call_respond(call);
}

void session_waits_flush(struct handlers *handlers)
{
    int64_t now_us = clock_boot_us();
    if (now_us < handlers->endings.due_us)
        return;
    handlers->endings.due_us = INT64_MAX;
    for (struct core_call *next, *call = LIST_FIRST(&handlers->endings.calls); call != NULL; call = next) {
        next = LIST_NEXT(call, state.ending.in_endings);
        if (now_us >= call->state.ending.until_us)
            respond_timeout(call);
        else if (call->state.ending.until_us < handlers->endings.due_us)
            handlers->endings.due_us = call->state.ending.until_us;
    }
}

void session_waits_refuse(struct handlers *handlers)
{
    struct core_call *call;
    while ((call = LIST_FIRST(&handlers->endings.calls)) != NULL) {
        stop_waiting(call);
        refuse_to_wait(call);
    }
}
