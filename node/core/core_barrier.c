#include "node/core/core_barrier.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/core/core_barrier_internal.h"
#include "node/core/core_lease.h"
#include "node/limits.h"
#include "node/shared/metrics.h"
#include "proto/lapse/v1/grants.pb.h"

#define BUCKETS 4096u
/* Time for which a barrier's progress is kept after the last request of a RevokeAndFollow stream. The edge sends the
 * next request when the client has read the previous response. */
#define LINGER_US (2 * 1000 * 1000ll)
/* Minimum interval between two messages to one client. */
#define FOLLOW_US (20 * 1000ll)

struct core_barriers {
    struct barrier_waiters *buckets[BUCKETS]; /* Hash table by barrier id. */
    struct barrier_waiters *all;
    struct barrier_waiters *changed; /* Barriers to check in the next flush. */
    uint32_t n_tracked, n_waits;
    uint64_t versions; /* Last progress version assigned, across all barriers. */
    int64_t due_us;    /* No timeout expires before this time. */
    bool ended;
    struct mail abandoned;
    _Atomic(bool) abandoned_posted;
};

/* --- Tracked barriers --------------------------------------------------------------------------------------------- */

static struct barrier_waiters **bucket_of(struct core_barriers *barriers, uint64_t barrier)
{
    return &barriers->buckets[barrier * 0x9E3779B97F4A7C15u >> 52];
}
_Static_assert(BUCKETS == 1u << (64 - 52), "bucket_of shifts by the table's size");

static struct barrier_waiters *find_tracked(struct core_barriers *barriers, uint64_t barrier)
{
    struct barrier_waiters *waiters = *bucket_of(barriers, barrier);
    while (waiters != NULL && waiters->barrier != barrier)
        waiters = waiters->next_in_bucket;
    return waiters;
}

static void mark_changed(struct core_barriers *barriers, struct barrier_waiters *waiters)
{
    if (waiters == NULL || waiters->changed)
        return;
    waiters->changed = true;
    waiters->next_changed = barriers->changed;
    barriers->changed = waiters;
}

static struct barrier_waiters *track_barrier(struct core *core, uint64_t barrier)
{
    struct core_barriers *barriers = core->barriers;
    struct barrier_waiters **bucket = bucket_of(barriers, barrier);
    struct barrier_waiters *waiters = mem_calloc(1, sizeof *waiters);
    waiters->barrier = barrier;
    waiters->next_in_bucket = *bucket;
    *bucket = waiters;
    waiters->next = barriers->all;
    if (waiters->next != NULL)
        waiters->next->prev = waiters;
    barriers->all = waiters;
    barriers->n_tracked++;
    lease_node_follow(core_lease_node(core), barrier);
    return waiters;
}

/* Frees a tracked barrier. It must not be in the list of changed barriers, from which the flush removes it first. */
static void untrack_barrier(struct core *core, struct barrier_waiters *waiters)
{
    struct core_barriers *barriers = core->barriers;
    struct barrier_waiters **link = bucket_of(barriers, waiters->barrier);
    CHECK(!waiters->changed && waiters->waits == NULL);
    while (*link != waiters)
        link = &(*link)->next_in_bucket;
    *link = waiters->next_in_bucket;
    if (waiters->prev != NULL)
        waiters->prev->next = waiters->next;
    else
        barriers->all = waiters->next;
    if (waiters->next != NULL)
        waiters->next->prev = waiters->prev;
    barriers->n_tracked--;
    lease_node_unfollow(core_lease_node(core), waiters->barrier);
    free(waiters->points);
    free(waiters);
}

static void schedule_check(struct core_barriers *barriers, int64_t due_us)
{
    if (due_us < barriers->due_us)
        barriers->due_us = due_us;
}

/* --- Waiting calls ------------------------------------------------------------------------------------------------ */

static void wait_for(struct barrier_waiters *waiters, struct core_call *call)
{
    struct core_barriers *barriers = call->core->barriers;
    call->waiters = waiters;
    call->prev_wait = NULL;
    call->next_wait = waiters->waits;
    if (call->next_wait != NULL)
        call->next_wait->prev_wait = call;
    waiters->waits = call;
    waiters->streamed = waiters->streamed || call->op == CORE_FOLLOW;
    barriers->n_waits++;
    metric_add(METRIC_BARRIER_WAITS, 1);
    schedule_check(barriers, call->wait_until_us);
}

static void stop_waiting(struct core_call *call)
{
    struct barrier_waiters *waiters = call->waiters;
    if (waiters == NULL)
        return;
    call->waiters = NULL;
    if (call->prev_wait != NULL)
        call->prev_wait->next_wait = call->next_wait;
    else
        waiters->waits = call->next_wait;
    if (call->next_wait != NULL)
        call->next_wait->prev_wait = call->prev_wait;
    call->core->barriers->n_waits--;
    metric_add(METRIC_BARRIER_WAITS, -1);
    waiters->idle_us = clock_boot_us();
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static lapse_result encode_write(struct core_call *call, const struct barrier *barrier)
{
    struct response_position position = core_call_position(call);
    struct grant grant;
    if (call->op == CORE_BULK_REVOKE)
        return PROTO_ENCODE(&call->response, bulk_revoke_response, PROTO_POINT(position), .barrier = barrier,
                            .replayed = call->repeated);
    if (call->op == CORE_CHANGE)
        return PROTO_ENCODE(&call->response, change_response, PROTO_POINT(position), .barrier = barrier,
                            .replayed = call->repeated);
    bool found = store_get(core_call_store(call), call->grant, &grant);
    return PROTO_ENCODE(&call->response, mutation_response, PROTO_POINT(position), .grant = found ? &grant : NULL,
                        .replayed = call->repeated, .barrier = barrier);
}

/* Stops the wait and completes the call with the current value of call->error. */
static void complete_call(struct core_call *call, const struct barrier *barrier, const struct barrier_waiters *waiters)
{
    lapse_result encoded = lapse_ok();
    stop_waiting(call);
    if (call->op == CORE_FOLLOW) {
        core_call_set_now(call, core_time_ms(call->core));
        call->last = true;
        encoded = barrier_respond_progress(call, barrier, waiters, clock_boot_us());
    } else if (call->error.code == LAPSE_OK) {
        encoded = encode_write(call, barrier);
    }
    core_call_finish(call, encoded);
}

static void send_progress(struct core_call *call, const struct barrier *barrier, const struct barrier_waiters *waiters)
{
    int64_t now_us = clock_boot_us();
    stop_waiting(call);
    core_call_set_now(call, core_time_ms(call->core));
    call->version = waiters->version;
    call->not_before_us = now_us + FOLLOW_US;
    core_call_finish(call, barrier_respond_progress(call, barrier, waiters, now_us));
}

/* --- Decisions ---------------------------------------------------------------------------------------------------- */

/* Returns whether the call's wait level is reached. A completed barrier proves that every point denies access. For the
 * level RECEIVED, the points' acknowledgements in the leader's progress report prove the same. A point with a FAILED
 * receipt also denies new access, because FAILED concerns only existing sessions. */
static bool is_reached(const struct core_call *call, const struct barrier *barrier,
                       const struct barrier_waiters *waiters)
{
    return barrier->done || (call->wait == lapse_v1_WaitLevel_RECEIVED && waiters != NULL && waiters->all_received);
}

static bool has_new_progress(const struct core_call *call, const struct barrier_waiters *waiters)
{
    return call->op == CORE_FOLLOW && waiters != NULL && waiters->version > call->version;
}

/* Completes the call if a response is due, and returns whether it did. */
static bool try_complete(struct core_call *call, const struct barrier_waiters *waiters, int64_t now_us)
{
    struct barrier barrier;
    if (atomic_load_explicit(&call->abandoned, memory_order_relaxed)) {
        stop_waiting(call);
        core_call_refuse(call, LAPSE_CANCELLED, "the client cancelled the request");
        return true;
    }
    if (!store_barrier_get(core_call_store(call), call->barrier, &barrier)) {
        /* The barrier is not in the store. Its outcome may have been FAILED, or it was never tracked, so do not report
         * success. */
        barrier_respond_forgotten(call);
        complete_call(call, NULL, waiters);
        return true;
    }
    if (has_new_progress(call, waiters) && now_us >= call->not_before_us && !is_reached(call, &barrier, waiters) &&
        now_us < call->wait_until_us) {
        send_progress(call, &barrier, waiters);
        return true;
    }
    if (is_reached(call, &barrier, waiters)) {
        if (barrier.outcome != OUTCOME_ENFORCED && call->wait == lapse_v1_WaitLevel_ENFORCED)
            barrier_respond_exposed(call, &barrier);
    } else if (barrier.untracked) {
        barrier_respond_untracked(call);
    } else if (now_us >= call->wait_until_us) {
        barrier_respond_pending(call, &barrier, waiters, now_us);
    } else {
        return false;
    }
    complete_call(call, &barrier, waiters);
    return true;
}

static void check_tracked(struct core *core, struct barrier_waiters *waiters, int64_t now_us)
{
    struct core_barriers *barriers = core->barriers;
    struct core_call *call = waiters->waits;
    while (call != NULL) {
        struct core_call *next = call->next_wait;
        if (!try_complete(call, waiters, now_us)) {
            schedule_check(barriers, call->wait_until_us);
            if (has_new_progress(call, waiters))
                schedule_check(barriers, call->not_before_us);
        }
        call = next;
    }
    if (waiters->waits != NULL)
        return;
    if (waiters->streamed && now_us < waiters->idle_us + LINGER_US)
        schedule_check(barriers, waiters->idle_us + LINGER_US);
    else
        untrack_barrier(core, waiters);
}

/* Fails the call with UNAVAILABLE. Clients retry at another node, where the same request_id finds the same barrier. */
static void refuse_to_wait(struct core_call *call)
{
    (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE,
                     "the revocation was committed, but this node %s: check its progress at another node with `lapse "
                     "barrier %" PRIu64 "`",
                     call->core->barriers->ended ? "is stopping" : "has no quorum", call->barrier);
    core_call_respond(call);
}

/* --- Inputs ------------------------------------------------------------------------------------------------------- */

static void begin_wait(struct core_call *call)
{
    struct core_barriers *barriers = call->core->barriers;
    struct barrier_waiters *waiters = find_tracked(barriers, call->barrier);
    if (waiters != NULL)
        waiters->idle_us = clock_boot_us();
    if (try_complete(call, waiters, clock_boot_us()))
        return;
    if (barriers->ended || !core_has_quorum(call->core)) {
        refuse_to_wait(call);
        return;
    }
    if (barriers->n_waits >= LIMIT_BARRIER_WAITS || (waiters == NULL && barriers->n_tracked >= LIMIT_BARRIER_WAITS)) {
        barrier_respond_too_many(call);
        complete_call(call, NULL, NULL);
        return;
    }
    if (waiters == NULL)
        waiters = track_barrier(call->core, call->barrier);
    wait_for(waiters, call);
    if (has_new_progress(call, waiters))
        schedule_check(barriers, call->not_before_us);
}

void core_barrier_committed(struct core_call *call, const struct store_outcome *outcome)
{
    struct barrier barrier;
    call->barrier = outcome->revision;
    call->grant = outcome->grant;
    call->repeated = outcome->repeated;
    bool known = store_barrier_get(core_call_store(call), call->barrier, &barrier);
    if (call->op == CORE_REVOKE_FOLLOW)
        core_call_finish(call, barrier_respond_progress(call, known ? &barrier : NULL, NULL, clock_boot_us()));
    else if (call->wait == lapse_v1_WaitLevel_COMMITTED)
        core_call_finish(call, encode_write(call, known ? &barrier : NULL));
    else
        begin_wait(call);
}

void core_barrier_follow(struct core_call *call)
{
    call->last = false;
    begin_wait(call);
}

void core_barriers_event(struct core *core, const struct store_event *event)
{
    struct core_barriers *barriers = core->barriers;
    /* If no point is in scope, the barrier of a bulk revocation completes together with the bulk revocation. */
    if (event->type == STORE_EVENT_BARRIER_COMPLETED)
        mark_changed(barriers, find_tracked(barriers, event->barrier->id));
    else if (event->type == STORE_EVENT_BULK_REVOCATION_COMPLETED)
        mark_changed(barriers, find_tracked(barriers, event->bulk_revocation->id));
}

void core_barriers_replaced(struct core *core)
{
    for (struct barrier_waiters *waiters = core->barriers->all; waiters != NULL; waiters = waiters->next)
        mark_changed(core->barriers, waiters);
}

/* Returns whether all points have received the barrier. The leader's list may be truncated, but it starts with the
 * WAITING points, so no omitted point is waiting unless a listed one is. An empty list means that the receipts are
 * about to be committed. */
static bool all_received(const struct lease_progress *progress)
{
    for (uint32_t i = 0; i < progress->n; i++)
        if (progress->points[i].level == lapse_v1_ReceiptLevel_RECEIPT_WAITING)
            return false;
    return true;
}

void core_barriers_progress(void *arg, const struct lease_progress *progress)
{
    struct core *core = arg;
    struct barrier_waiters *waiters = find_tracked(core->barriers, progress->barrier);
    if (waiters == NULL)
        return;
    uint32_t n_retained = progress->n > NAMED_MAX && !waiters->streamed ? NAMED_MAX : progress->n;
    waiters->version = ++core->barriers->versions;
    waiters->reported_us = clock_boot_us();
    waiters->all_received = all_received(progress);
    waiters->points = mem_realloc(waiters->points, (n_retained + 1) * sizeof waiters->points[0]);
    if (n_retained > 0)
        memcpy(waiters->points, progress->points, n_retained * sizeof waiters->points[0]);
    waiters->n_points = n_retained;
    mark_changed(core->barriers, waiters);
}

/* --- Abandoned calls ---------------------------------------------------------------------------------------------- */

/* Handles abandoned calls. One mail covers any number of calls, which are identified by their `abandoned` flags. */
static void run_abandoned(struct mail *mail)
{
    struct core_barriers *barriers = CONTAINER_OF(mail, struct core_barriers, abandoned);
    atomic_store(&barriers->abandoned_posted, false);
    for (struct barrier_waiters *waiters = barriers->all; waiters != NULL; waiters = waiters->next)
        for (struct core_call *call = waiters->waits; call != NULL && !waiters->changed; call = call->next_wait)
            if (atomic_load(&call->abandoned))
                mark_changed(barriers, waiters);
}

void core_call_abandon(struct core_call *call)
{
    struct core_barriers *barriers = call->core->barriers;
    atomic_store(&call->abandoned, true);
    if (!atomic_exchange(&barriers->abandoned_posted, true))
        mailbox_post_response(core_mailbox(call->core), &barriers->abandoned);
}

/* --- Loop --------------------------------------------------------------------------------------------------------- */

void core_barriers_open(struct core *core)
{
    core->barriers = mem_calloc(1, sizeof *core->barriers);
    core->barriers->due_us = INT64_MAX;
    core->barriers->abandoned.run = run_abandoned;
}

static struct barrier_waiters *take_changed(struct core_barriers *barriers)
{
    struct barrier_waiters *waiters = barriers->changed;
    if (waiters != NULL) {
        barriers->changed = waiters->next_changed;
        waiters->changed = false;
    }
    return waiters;
}

void core_barriers_flush(struct core *core)
{
    struct core_barriers *barriers = core->barriers;
    struct barrier_waiters *waiters;
    int64_t now_us = clock_boot_us();
    while ((waiters = take_changed(barriers)) != NULL)
        check_tracked(core, waiters, now_us);
    if (now_us < barriers->due_us)
        return;
    barriers->due_us = INT64_MAX;
    for (struct barrier_waiters *next = NULL, *each = barriers->all; each != NULL; each = next) {
        next = each->next; /* check_tracked may free `each`. */
        check_tracked(core, each, now_us);
    }
}

int64_t core_barriers_next_due_us(const struct core *core)
{
    return core->barriers->due_us;
}

void core_barriers_refuse(struct core *core)
{
    struct core_barriers *barriers = core->barriers;
    struct barrier_waiters *waiters;
    while (take_changed(barriers) != NULL)
        continue;
    while ((waiters = barriers->all) != NULL) {
        while (waiters->waits != NULL) {
            struct core_call *call = waiters->waits;
            stop_waiting(call);
            refuse_to_wait(call);
        }
        untrack_barrier(core, waiters);
    }
}

void core_barriers_end(struct core *core)
{
    core->barriers->ended = true;
    core_barriers_refuse(core);
}

void core_barriers_free(struct core *core)
{
    free(core->barriers);
    core->barriers = NULL;
}
