#include "node/handlers/barrier_wait.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/handlers/barrier_response.h"
#include "node/handlers/handlers_internal.h"
#include "node/points/leases.h"
#include "node/shared/metrics.h"
#include "proto/api/error_outcome.h"
#include "proto/lapse/v1/grants.pb.h"

/* A call that waits for ENFORCED needs the leader's progress reports only to name the missing points when it times
 * out. Most barriers complete within SUBSCRIBE_DELAY_US, so the subscription starts after that time. It starts earlier
 * if the leader would otherwise have less than SUBSCRIBE_LEAD_US to report before the call's deadline. */
#define SUBSCRIBE_DELAY_US (250 * 1000ll)
#define SUBSCRIBE_LEAD_US (2 * 1000 * 1000ll)

/* A barrier that calls on this node wait for. */
struct barrier_waiters {
    struct tracked_barrier tracked;
    LIST_ENTRY(barrier_waiters) in_all;
    LIST_HEAD(, core_call) calls;
    /* Time at which this node subscribes to the leader's progress reports, unless it has already subscribed. */
    int64_t subscribe_us;
    bool is_subscribed;
};

struct barrier_waits {
    const struct core_context *context;
    struct leases *leases;
    struct barrier_tracker *tracker;
    LIST_HEAD(, barrier_waiters) all; /* Newest first. */
    uint32_t n_waits;
    int64_t due_us; /* No timeout expires before this time. */
    bool ended;
    struct mail abandoned;
    _Atomic(bool) abandoned_posted;
};

/* --- Tracked barriers --------------------------------------------------------------------------------------------- */

static struct barrier_waiters *waiters_of(struct tracked_barrier *tracked)
{
    return tracked == NULL ? NULL : CONTAINER_OF(tracked, struct barrier_waiters, tracked);
}

/* Frees a tracked barrier. It must not be in the list of changed barriers, from which the flush removes it first. */
static void untrack_barrier(struct barrier_waits *waits, struct barrier_waiters *waiters)
{
    CHECK(LIST_EMPTY(&waiters->calls));
    barrier_tracker_remove(waits->tracker, &waiters->tracked);
    LIST_REMOVE(waiters, in_all);
    if (waiters->is_subscribed)
        lease_node_unfollow(leases_node(waits->leases), waiters->tracked.id);
    free(waiters);
}

static void schedule_check(struct barrier_waits *waits, int64_t due_us)
{
    if (due_us < waits->due_us)
        waits->due_us = due_us;
}

/* Subscribes to the leader's progress reports if that is due, and otherwise schedules a check for that time. */
static void subscribe_when_due(struct barrier_waits *waits, struct barrier_waiters *waiters, int64_t now_us)
{
    if (waiters->is_subscribed)
        return;
    if (now_us < waiters->subscribe_us) {
        schedule_check(waits, waiters->subscribe_us);
        return;
    }
    waiters->is_subscribed = true;
    lease_node_follow(leases_node(waits->leases), waiters->tracked.id);
}

/* --- Completing a call -------------------------------------------------------------------------------------------- */

static void stop_waiting(struct core_call *call)
{
    struct core_wait *wait = &call->state.wait;
    struct barrier_waits *waits = call->handlers->barrier_waits;
    if (wait->waiters == NULL)
        return;
    CHECK(wait->waiters->tracked.id == wait->barrier && waits->n_waits > 0);
    wait->waiters = NULL;
    turns_cancel(call->context->turns, &call->turn);
    LIST_REMOVE(call, state.wait.in_waiters);
    waits->n_waits--;
    metric_add(METRIC_BARRIER_WAITS, -1);
}

/* Stops the wait and completes the call with the current value of call->error. */
static void complete_call(struct core_call *call, const struct barrier *barrier)
{
    struct core_wait *wait = &call->state.wait;
    lapse_result encoded = lapse_ok();
    stop_waiting(call);
    if (call->error.code == LAPSE_OK && wait->on_success != NULL) {
        wait->on_success(call);
        return;
    }
    if (call->error.code != LAPSE_OK)
        error_set_outcome(&call->error, barrier != NULL && barrier->done ? barrier->outcome : OUTCOME_PENDING,
                          wait->barrier);
    else
        encoded = wait->encode(call, barrier);
    core_call_finish(call, encoded);
}

/* Fails the call with UNAVAILABLE. Clients retry at another node, where the same request_id finds the same barrier. */
static void refuse_to_wait(struct core_call *call)
{
    (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE,
                     "the revocation was committed, but this node %s: check its progress at another node with `lapse "
                     "barrier %" PRIu64 "`",
                     call->handlers->barrier_waits->ended ? "is stopping" : "has no quorum", call->state.wait.barrier);
    error_set_outcome(&call->error, OUTCOME_PENDING, call->state.wait.barrier);
    core_call_respond(call);
}

/* Completes the call if a response is due, and returns whether it did. */
static bool try_complete(struct core_call *call, const struct barrier_waiters *waiters, int64_t now_us)
{
    struct core_wait *wait = &call->state.wait;
    struct barrier barrier;
    if (atomic_load_explicit(&call->is_abandoned, memory_order_relaxed)) {
        stop_waiting(call);
        core_call_refuse(call, LAPSE_CANCELLED, "the client cancelled the request");
        return true;
    }
    if (!store_barrier_get(core_call_store(call), wait->barrier, &barrier)) {
        /* The barrier is not in the store. Its outcome may have been FAILED, or it was never tracked, so do not report
         * success. */
        barrier_respond_forgotten(call);
        complete_call(call, NULL);
        return true;
    }

    /* A completed barrier proves that every point denies access. For the wait level RECEIVED, the points'
     * acknowledgements in the leader's progress report prove the same. A point with a FAILED receipt also denies new
     * access, because FAILED concerns only existing sessions. None of that holds for access that is only observed. */
    const bool is_received = wait->level == lapse_v1_WaitLevel_RECEIVED &&
                             (barrier.done || (waiters != NULL && waiters->tracked.all_received)) &&
                             !barrier_is_observed(core_call_store(call), barrier.id);
    if (barrier.done || is_received) {
        if (barrier.outcome != OUTCOME_ENFORCED && !is_received)
            barrier_respond_exposed(call, &barrier);
    } else if (barrier.untracked) {
        barrier_respond_untracked(call);
    } else if (now_us >= wait->until_us) {
        barrier_respond_pending(call, &barrier, waiters != NULL ? &waiters->tracked : NULL, now_us);
    } else {
        return false;
    }
    complete_call(call, &barrier);
    return true;
}

/* --- Starting to wait --------------------------------------------------------------------------------------------- */

/* Returns the time from which a call that starts to wait at `now_us` needs the leader's progress reports. */
static int64_t compute_subscribe_us(const struct core_wait *wait, int64_t now_us)
{
    if (wait->level == lapse_v1_WaitLevel_RECEIVED)
        return now_us;
    return min_i64(now_us + SUBSCRIBE_DELAY_US, wait->until_us - SUBSCRIBE_LEAD_US);
}

/* Returns whether the call may wait. `waiters` is NULL if its barrier is not tracked yet. */
static bool has_wait_slot(const struct core_call *call, const struct barrier_waiters *waiters)
{
    const struct barrier_waits *waits = call->handlers->barrier_waits;
    const uint64_t used = max_u64(waits->n_waits, waiters == NULL ? barrier_tracker_count(waits->tracker) : 0);
    return used < LIMIT_BARRIER_WAITS - LIMIT_BARRIER_WAITS_RESERVED ||
           (used < LIMIT_BARRIER_WAITS && (core_call_roles(call) & ROLE_OPERATOR) != 0);
}

static void start_waiting(struct core_call *call)
{
    struct core_wait *wait = &call->state.wait;
    struct barrier_waits *waits = call->handlers->barrier_waits;
    const int64_t now_us = clock_boot_us();
    CHECK(wait->waiters == NULL);
    struct barrier_waiters *waiters = waiters_of(barrier_tracker_find(waits->tracker, wait->barrier));
    if (try_complete(call, waiters, now_us))
        return;
    if (waits->ended || !call->context->has_quorum) {
        refuse_to_wait(call);
        return;
    }
    if (!has_wait_slot(call, waiters)) {
        barrier_respond_too_many(call);
        complete_call(call, NULL);
        return;
    }

    if (waiters == NULL) {
        waiters = mem_calloc(1, sizeof *waiters);
        waiters->tracked.id = wait->barrier;
        waiters->subscribe_us = INT64_MAX;
        barrier_tracker_add(waits->tracker, &waiters->tracked);
        LIST_INSERT_HEAD(&waits->all, waiters, in_all);
    }
    waiters->subscribe_us = min_i64(waiters->subscribe_us, compute_subscribe_us(wait, now_us));
    subscribe_when_due(waits, waiters, now_us);

    wait->waiters = waiters;
    LIST_INSERT_HEAD(&waiters->calls, call, state.wait.in_waiters);
    waits->n_waits++;
    metric_add(METRIC_BARRIER_WAITS, 1);
    schedule_check(waits, wait->until_us);
}

/* --- Operations --------------------------------------------------------------------------------------------------- */

static void complete_or_wait(struct core_call *call)
{
    const struct core_wait *wait = &call->state.wait;
    struct barrier barrier;
    if (wait->level == lapse_v1_WaitLevel_COMMITTED)
        complete_call(call, store_barrier_get(core_call_store(call), wait->barrier, &barrier) ? &barrier : NULL);
    else
        start_waiting(call);
}

/* Continues after a successful write. A retry that has not entered the log takes a turn, because no write rate limits
 * it, and its barrier may already have thousands of receipts. */
static void respond_or_wait(struct core_call *call, const struct store_outcome *outcome, const char *verb,
                            core_wait_encoder encode)
{
    call->write.grant = outcome->grant;
    call->state.wait.barrier = outcome->revision;
    call->state.wait.verb = verb;
    call->state.wait.encode = encode;
    if (call->write.proposal.was_applied)
        complete_or_wait(call);
    else
        core_call_take_turn(call, call->context->turns, complete_or_wait);
}

static lapse_result encode_mutation(struct core_call *call, const struct barrier *barrier)
{
    struct grant grant;
    const bool found = store_get(core_call_store(call), call->write.grant, &grant);
    call->write.is_last_use = found && grant.state == GRANT_ACTIVE && grant.max_uses > 0 &&
                              grant.uses == grant.max_uses && grant.revision == call->state.wait.barrier;
    const lapse_result result =
        PROTO_ENCODE(&call->response, mutation_response, PROTO_POINT(*call), .grant = found ? &grant : NULL,
                     .replayed = call->write.repeated, .barrier = barrier);
    return found && lapse_is_ok(result) ? grants_append_members(call, &grant, API_FIELD_MUTATION_RESPONSE_MEMBERS)
                                        : result;
}

void barrier_wait_on_mutation(struct core_call *call, const struct store_outcome *outcome)
{
    respond_or_wait(call, outcome, "revoked", encode_mutation);
}

static lapse_result encode_bulk_revocation(struct core_call *call, const struct barrier *barrier)
{
    return PROTO_ENCODE(&call->response, bulk_revoke_response, PROTO_POINT(*call), .barrier = barrier,
                        .replayed = call->write.repeated);
}

void barrier_wait_on_bulk_revocation(struct core_call *call, const struct store_outcome *outcome, core_step *on_success)
{
    call->state.wait.on_success = on_success;
    respond_or_wait(call, outcome, "revoked", encode_bulk_revocation);
}

static lapse_result encode_change(struct core_call *call, const struct barrier *barrier)
{
    return PROTO_ENCODE(&call->response, change_response, PROTO_POINT(*call), .barrier = barrier,
                        .replayed = call->write.repeated);
}

void barrier_wait_on_change(struct core_call *call, const struct store_outcome *outcome)
{
    respond_or_wait(call, outcome, "committed", encode_change); /* A change such as a lock revokes nothing. */
}

void barrier_wait_for(struct core_call *call, uint64_t barrier, core_step *on_success)
{
    call->state.wait.barrier = barrier;
    call->state.wait.verb = "revoked";
    call->state.wait.on_success = on_success;
    start_waiting(call);
}

/* --- Inputs that mark a barrier as changed ------------------------------------------------------------------------ */

void barrier_waits_on_event(struct barrier_waits *waits, const struct store_event *event)
{
    struct barrier_tracker *tracker = waits->tracker;
    /* If no point is in scope, the barrier of a bulk revocation completes together with the bulk revocation. */
    if (event->type == STORE_EVENT_BARRIER_COMPLETED)
        barrier_tracker_mark_changed(tracker, barrier_tracker_find(tracker, event->barrier->id));
    else if (event->type == STORE_EVENT_BULK_REVOCATION_COMPLETED)
        barrier_tracker_mark_changed(tracker, barrier_tracker_find(tracker, event->bulk_revocation->id));
}

void barrier_waits_on_store_replaced(struct barrier_waits *waits)
{
    struct barrier_waiters *waiters;
    LIST_FOREACH (waiters, &waits->all, in_all)
        barrier_tracker_mark_changed(waits->tracker, &waiters->tracked);
}

void barrier_wait_abandon(struct core_call *call)
{
    if (call->state.wait.level == lapse_v1_WaitLevel_COMMITTED)
        return;
    struct barrier_waits *waits = call->handlers->barrier_waits;
    if (!atomic_exchange(&waits->abandoned_posted, true))
        mailbox_post_response(call->context->mailbox, &waits->abandoned);
}

/* Handles abandoned calls. One mail covers any number of calls, which are identified by `is_abandoned`. */
static void run_abandoned(struct mail *mail)
{
    struct barrier_waits *waits = CONTAINER_OF(mail, struct barrier_waits, abandoned);
    struct barrier_waiters *waiters;
    struct core_call *call;
    atomic_store(&waits->abandoned_posted, false);
    LIST_FOREACH (waiters, &waits->all, in_all)
        LIST_FOREACH (call, &waiters->calls, state.wait.in_waiters)
            if (atomic_load(&call->is_abandoned))
                barrier_tracker_mark_changed(waits->tracker, &waiters->tracked);
}

/* --- The end of a loop iteration ---------------------------------------------------------------------------------- */

/* Completes a waiting call if its response is due. After the barrier's last call, the flush checks it again. */
static void check_call(struct core_call *call)
{
    struct barrier_waits *waits = call->handlers->barrier_waits;
    struct barrier_waiters *waiters = call->state.wait.waiters;
    if (!try_complete(call, waiters, clock_boot_us()))
        schedule_check(waits, call->state.wait.until_us);
    else if (LIST_EMPTY(&waiters->calls))
        barrier_tracker_mark_changed(waits->tracker, &waiters->tracked);
}

/* Checks a barrier's calls, and stops tracking the barrier if no call needs it any longer. Each call takes a turn,
 * because thousands of one principal's retries can wait for the same barrier. */
static void check_waiters(struct barrier_waits *waits, struct barrier_waiters *waiters, int64_t now_us)
{
    for (struct core_call *next, *call = LIST_FIRST(&waiters->calls); call != NULL; call = next) {
        next = LIST_NEXT(call, state.wait.in_waiters);
        if (!turn_is_waiting(&call->turn))
            core_call_take_turn(call, waits->context->turns, check_call);
    }
    if (waiters->tracked.has_changed)
        return;
    if (!LIST_EMPTY(&waiters->calls))
        subscribe_when_due(waits, waiters, now_us);
    else
        untrack_barrier(waits, waiters);
}

void barrier_waits_flush(struct barrier_waits *waits)
{
    struct barrier_waiters *waiters;
    const int64_t now_us = clock_boot_us();
    if (now_us >= waits->due_us) {
        waits->due_us = INT64_MAX;
        LIST_FOREACH (waiters, &waits->all, in_all)
            barrier_tracker_mark_changed(waits->tracker, &waiters->tracked);
    }
    while ((waiters = waiters_of(barrier_tracker_pop_changed(waits->tracker))) != NULL)
        check_waiters(waits, waiters, now_us);
}

int64_t barrier_waits_next_due_us(const struct barrier_waits *waits)
{
    return waits->due_us;
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

struct barrier_waits *barrier_waits_new(const struct core_context *context, struct leases *leases,
                                        struct barrier_tracker *tracker)
{
    struct barrier_waits *waits = mem_calloc(1, sizeof *waits);
    *waits = (struct barrier_waits){
        .context = context, .leases = leases, .tracker = tracker, .due_us = INT64_MAX, .abandoned.run = run_abandoned};
    return waits;
}

void barrier_waits_refuse(struct barrier_waits *waits)
{
    struct barrier_waiters *waiters;
    struct core_call *call;
    while (barrier_tracker_pop_changed(waits->tracker) != NULL)
        continue;
    while ((waiters = LIST_FIRST(&waits->all)) != NULL) {
        while ((call = LIST_FIRST(&waiters->calls)) != NULL) {
            stop_waiting(call);
            refuse_to_wait(call);
        }
        untrack_barrier(waits, waiters);
    }
    CHECK(waits->n_waits == 0 && barrier_tracker_count(waits->tracker) == 0);
}

void barrier_waits_end(struct barrier_waits *waits)
{
    waits->ended = true;
    barrier_waits_refuse(waits);
}

void barrier_waits_free(struct barrier_waits *waits)
{
    free(waits);
}
