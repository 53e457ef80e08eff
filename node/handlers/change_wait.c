#include "node/handlers/change_wait.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/shell.h"
#include "node/handlers/barrier_wait.h"
#include "node/handlers/handlers_internal.h"
#include "proto/api/codec.h"
#include "proto/api/error_outcome.h"
#include "proto/command/levels.h"
#include "proto/lapse/v1/cluster.pb.h"
#include "proto/lapse/v1/grants.pb.h"

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void respond_with_change(struct core_call *call)
{
    struct barrier barrier;
    const bool has_barrier = store_barrier_get(core_call_store(call), call->revision, &barrier);
    core_call_finish(call, PROTO_ENCODE(&call->response, change_response, PROTO_POINT(*call),
                                        .barrier = has_barrier ? &barrier : NULL, .replayed = call->write.repeated));
}

static void respond_with_commit(struct core_call *call)
{
    const lapse_v1_CommitResponse message = {call->epoch, call->revision, call->time_ms};
    core_call_finish(call, proto_encode(lapse_v1_CommitResponse_fields, &message, &call->response));
}

/* Completes the call with its error, which concerns no single barrier. */
static void respond_as_pending(struct core_call *call)
{
    error_set_outcome(&call->error, OUTCOME_PENDING, 0);
    core_call_respond(call);
}

static void respond_as_held(struct core_call *call, struct slice hold)
{
    (void)lapse_fail(&call->error, LAPSE_ABORTED,
                     "HELD: committed at revision %" PRIu64 ", but grants that depended on it are still active, "
                     "because a mass revocation awaits confirmation: see `lapse lifecycle show %s`",
                     call->revision, SHELL_SLICE(hold, "HOLD"));
    respond_as_pending(call);
}

static void respond_as_unverified(struct core_call *call, enum lapse_code code, const char *cause)
{
    (void)lapse_fail(&call->error, code,
                     "PENDING: committed at revision %" PRIu64 ", but the access that depended on it may not have "
                     "ended, because %s: see `lapse list` and `lapse exposures`",
                     call->revision, cause);
    respond_as_pending(call);
}

static void refuse_to_wait(struct core_call *call)
{
    respond_as_unverified(call, LAPSE_UNAVAILABLE,
                          call->handlers->changes.ended ? "this node is stopping" : "this node has no quorum");
}

/* --- Searching ---------------------------------------------------------------------------------------------------- */

void change_wait_suspend(struct core_call *call, core_step *resume, int64_t due_us)
{
    struct handlers *handlers = call->handlers;
    if (handlers->changes.ended || !call->context->has_quorum) {
        refuse_to_wait(call);
        return;
    }
    call->state.wait.resume = resume;
    LIST_INSERT_HEAD(&handlers->changes.calls, call, state.wait.in_waiters);
    handlers->changes.due_us = min_i64(handlers->changes.due_us, due_us);
}

static void continue_search(struct core_call *call);

static void resume_search(struct core_call *call)
{
    change_wait_suspend(call, continue_search, 0);
}

static void continue_search(struct core_call *call)
{
    struct core_wait *wait = &call->state.wait;
    struct command command;
    if (atomic_load(&call->is_abandoned)) {
        core_call_refuse(call, LAPSE_CANCELLED, "the client cancelled the request");
        return;
    }
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    const enum side_effect found = store_next_side_effect(core_call_store(call), &command, &wait->search);
    if (found == SIDE_EFFECT_DONE)
        wait->respond(call);
    else if (found == SIDE_EFFECT_HELD)
        respond_as_held(call, wait->search.hold);
    else if (found == SIDE_EFFECT_BARRIER)
        barrier_wait_for(call, wait->search.barrier, resume_search);
    else if (found == SIDE_EFFECT_UNKNOWN)
        respond_as_unverified(call, LAPSE_DEADLINE_EXCEEDED, "the results of its revocations are no longer known");
    else if (clock_boot_us() >= wait->until_us)
        respond_as_unverified(call, LAPSE_DEADLINE_EXCEEDED, "the cluster is still evaluating grants");
    else
        change_wait_suspend(call, continue_search, found == SIDE_EFFECT_MORE ? 0 : wait->until_us);
}

/* Below level 7, a client cannot send `wait`, because an older node would reject it. A call without that field must
 * then have the same result at all nodes. A closed cluster denies all access, and its operator repeats earlier changes
 * before it opens the cluster. */
static bool must_wait(const struct core_call *call)
{
    const struct store *store = core_call_store(call);
    return call->state.wait.level != lapse_v1_WaitLevel_COMMITTED && !store_is_closed(store) &&
           (!call->state.wait.is_default || store_level(store) >= LEVEL_SEVENTH);
}

static void begin_search(struct core_call *call, const struct store_outcome *outcome, core_step *respond)
{
    call->write.grant = outcome->grant;
    call->state.wait.search = (struct side_effect_search){
        .revision = outcome->revision, .time_ms = outcome->time_ms, .is_retry = outcome->repeated};
    call->state.wait.respond = respond;
    if (must_wait(call))
        continue_search(call);
    else
        respond(call);
}

void change_wait_on_change(struct core_call *call, const struct store_outcome *outcome)
{
    begin_search(call, outcome, respond_with_change);
}

void change_wait_on_commit(struct core_call *call, const struct store_outcome *outcome)
{
    begin_search(call, outcome, respond_with_commit);
}

/* Runs `step` for each suspended call. A call that is suspended again waits for the next flush. */
static void resume_all(struct handlers *handlers, core_step *step)
{
    struct core_call *call = LIST_FIRST(&handlers->changes.calls);
    LIST_INIT(&handlers->changes.calls);
    handlers->changes.due_us = INT64_MAX;
    while (call != NULL) {
        struct core_call *next = LIST_NEXT(call, state.wait.in_waiters);
        step(call);
        call = next;
    }
}

static void resume_call(struct core_call *call)
{
    call->state.wait.resume(call);
}

void change_waits_flush(struct handlers *handlers)
{
    resume_all(handlers, resume_call);
}

void change_waits_refuse(struct handlers *handlers)
{
    resume_all(handlers, refuse_to_wait);
}
