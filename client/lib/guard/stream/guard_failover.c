/* Reconnects, moves and times the guard's stream. See guard_failover.h. */
#include <openssl/rand.h>

#include "base/check.h"
#include "client/lib/guard/guard_handover.h"
#include "client/lib/guard/stream/guard_loop.h"

#define FAILED_PAUSE_MS 5000
/* The guard moves to another node only if its remaining lease covers this many round trips to the more distant of the
 * two nodes. The move may use half of the remaining lease. */
#define MOVE_TRIPS 6
/* Consecutive RESOURCE_EXHAUSTED errors, over a few seconds, after which the node counts as overloaded. */
#define FULL_REFUSALS 8
/* A starting point that still catches up with the events tries another node after two leases. That time doubles after
 * each change, up to this many times, because the point's own link may be the cause. */
#define SLOW_START_DOUBLINGS_MAX 3
/* If an iteration of the guard's loop starts more than this late, the thread is assumed to have been starved of CPU. */
#define LATE_US 100000
/* Within GUARD_TAKEOVER_MS of its start, a point can try other nodes after this silence, which is slightly longer than
 * a handshake over the slowest link of the operating envelope. */
#define START_SILENCE_US 750000

/* --- The stream's progress ---------------------------------------------------------------------------------------- */

static void restart_wait(struct lapse_guard *guard)
{
    guard->loop->failover.wait = (struct guard_wait){.step_us = guard_now_us(guard)};
}

void guard_failover_on_adopted(struct lapse_guard *guard)
{
    restart_wait(guard);
}

void guard_failover_on_admitted(struct lapse_guard *guard)
{
    struct guard_failover *failover = &guard->loop->failover;
    failover->wait.step_us = guard_now_us(guard);
    failover->timeouts.took_us = failover->wait.step_us - guard->loop->stream.attempt.opened_us;
    failover->timeouts.given_up = 0;
    failover->pending.attempts = 0;
    link_succeeded(guard->client->link);
}

void guard_failover_on_event(struct lapse_guard *guard)
{
    guard->loop->failover.wait.event_us = guard->loop->stream.last_contact_us;
}

void guard_failover_on_snapshot_end(struct lapse_guard *guard)
{
    guard->loop->failover.wait.step_us = guard_now_us(guard);
}

void guard_failover_on_pong(struct lapse_guard *guard, const struct guard_pong *pong)
{
    struct guard_failover *failover = &guard->loop->failover;
    failover->wait.reconnect_window_ms = pong->reconnect_window_ms;
    link_set_standby(guard->client->link, pong->standby_window_ms, guard->loop->instance);
    if (pong->ttl_ms > 0) {
        failover->wait.step_us = guard->loop->stream.last_contact_us;
        failover->wait.late_us = failover->timeouts.slow_starts = 0;
        guard_hedge_stop(guard);
        link_set_lease(guard->client->link, pong->ttl_ms);
        guard->reaches_only_one_node = link_reaches_only_one_node(guard->client->link);
    }
}

/* --- Reconnecting ------------------------------------------------------------------------------------------------- */

/* Returns whether a registration that was rejected with `code` needs an operator. */
static bool is_final(enum lapse_code code)
{
    return code == LAPSE_PERMISSION_DENIED || code == LAPSE_INVALID_ARGUMENT || code == LAPSE_UNAUTHENTICATED ||
           code == LAPSE_UNIMPLEMENTED;
}

static void retry_slowly(struct lapse_guard *guard)
{
    uint8_t random;
    CHECK(RAND_bytes(&random, 1) == 1);
    guard->writer->failed = true;
    guard->loop->failover.pending.not_before_ms = clock_boot_ms() + FAILED_PAUSE_MS + random * 4;
    client_wait(guard->client, &guard->loop->failover.pending);
}

/* Delays the reconnect after a probable node failure, because all points of that node now start handshakes
 * with the other nodes. */
static void delay_reconnect(struct lapse_guard *guard, uint32_t reconnect_window_ms)
{
    uint8_t random;
    CHECK(RAND_bytes(&random, 1) == 1);
    int64_t left_us = guard->writer->state.valid_until_us - guard_now_us(guard);
    int64_t wait_us = guard_reconnect_delay_us(&guard->loop->failover.timeouts, guard_lease_us(guard), left_us,
                                               reconnect_window_ms * 1000ll, random);
    client_wait_idle(guard->client, &guard->loop->failover.pending, wait_us / 1000);
}

void guard_failover_on_closed(struct lapse_guard *guard, const struct guard_stream_end *end)
{
    /* If a node rejects this guard because of the node's own state, another node may accept it. */
    const bool is_full = end->code == LAPSE_RESOURCE_EXHAUSTED &&
                         guard->loop->failover.pending.attempts % FULL_REFUSALS == FULL_REFUSALS - 1;
    const bool is_unsuitable = end->code == LAPSE_UNAVAILABLE || end->code == LAPSE_DATA_LOSS || is_full ||
                               (!end->was_admitted && end->code == LAPSE_FAILED_PRECONDITION);
    link_call_ended(end->connection, !is_unsuitable && !end->was_cancelled);
}

void guard_failover_reconnect(struct lapse_guard *guard, const struct guard_stream_end *end)
{
    struct guard_failover *failover = &guard->loop->failover;
    const uint32_t reconnect_window_ms = failover->wait.reconnect_window_ms;
    restart_wait(guard);
    if (!end->was_admitted && is_final(end->code))
        retry_slowly(guard);
    else if (reconnect_window_ms > 0 && client_is_transient(end->code) && !link_has_replacement(end->connection))
        delay_reconnect(guard, reconnect_window_ms);
    else if (end->code == LAPSE_ABORTED && guard_hedge_is_running(guard))
        /* A hedge at the same node has probably replaced the stream, and a new stream would replace that hedge. */
        client_wait_idle(guard->client, &failover->pending,
                         (GUARD_PING_INTERVAL_US_MIN + failover->timeouts.took_us) / 1000);
    else
        client_retry(guard->client, &failover->pending, end->connection);
}

static void open_stream(struct pending_operation *pending)
{
    struct lapse_guard *guard = CONTAINER_OF(pending, struct guard_loop, failover.pending)->guard;
    struct guard_attempt attempt;
    if (!guard_stream_register(guard, NULL, &attempt)) {
        client_wait_again(guard->client, pending);
        return;
    }
    guard_hedge_cancel(guard, attempt.connection); /* A node keeps only the newest stream of an instance. */
    guard_stream_adopt(guard, &attempt);
}

static void on_failure(struct pending_operation *pending, const struct lapse_error *cause)
{
    guard_set_message(CONTAINER_OF(pending, struct guard_loop, failover.pending)->guard, cause->message);
}

/* Runs when no endpoint accepts the certificate. The guard retries slowly, because the certificate may be renewed. */
static void give_up(struct pending_operation *pending, const struct lapse_error *cause)
{
    struct lapse_guard *guard = CONTAINER_OF(pending, struct guard_loop, failover.pending)->guard;
    guard_set_message(guard, cause->message);
    guard->writer->changed_view = true;
    retry_slowly(guard);
    guard_wake(guard);
}

void guard_failover_start(struct lapse_guard *guard)
{
    static const struct pending_ops ops = {open_stream, give_up, on_failure};
    guard->loop->failover.pending.ops = &ops;
    /* The first iteration is due now. Any earlier time would count as a delay of this thread, and extend the wait. */
    guard->loop->due_us = guard->loop->failover.started_us = guard_now_us(guard);
    restart_wait(guard);
    /* Large deployments use long leases, and a restarted node there needs longer to readmit its points. */
    link_set_search_interval(guard->client->link, 3 * guard->settings.lease_ms);
    client_wait(guard->client, &guard->loop->failover.pending);
}

/* --- Moving to another node --------------------------------------------------------------------------------------- */

bool guard_failover_on_move(void *arg, int64_t trip_us, const char *reason)
{
    struct lapse_guard *guard = arg;
    const int64_t left_us = 1000 * guard_state_valid_for_ms(&guard->writer->state, guard_now_us(guard));
    /* Without a valid lease the guard denies all access anyway, so a move to another node risks nothing. */
    if (guard->loop->closing || guard->writer->state.resyncing || guard->writer->staging != NULL ||
        (left_us > 0 && left_us < MOVE_TRIPS * trip_us))
        return false;
    guard_stream_cancel(guard, reason);
    /* A guard that has lost its stream can skip the reconnect delay, because a move requires no handshake. */
    if (guard->loop->failover.pending.waiting && guard->loop->failover.pending.is_idle)
        guard->loop->failover.pending.not_before_ms = 0;
    return true;
}

/* --- Timeouts ----------------------------------------------------------------------------------------------------- */

/* Returns the time from which the stream's next step is overdue, and sets `reason` to a description of that step. */
static int64_t compute_timeout(const struct lapse_guard *guard, const char **reason)
{
    const struct guard_stream *stream = &guard->loop->stream;
    const struct guard_failover *failover = &guard->loop->failover;
    const struct guard_wait *wait = &failover->wait;
    const int64_t lease_us = guard_lease_us(guard);
    const bool is_closed = stream->state == GUARD_STREAM_CLOSED, is_admitted = guard_stream_is_admitted(stream);
    if (is_closed && (!failover->pending.waiting || guard->writer->failed))
        return INT64_MAX;
    if (is_admitted && (!guard->writer->state.complete || guard->writer->state.resyncing)) {
        *reason = "timeout waiting for the rest of the snapshot";
        return stream->last_contact_us + lease_us;
    }
    *reason =
        is_admitted ? "timeout waiting for a lease renewal" : "timeout waiting for the node to register this point";
    const int64_t since_us = max_i64(wait->step_us, is_closed ? failover->pending.not_before_ms * 1000 : 0);
    /* After an event, a node with many points is busy with their acknowledgements, so all of them wait longer. */
    const uint8_t random = guard->process_id[0];
    const uint8_t rank = wait->event_us > since_us ? 192 + random / 4 : random / 4 * 3;
    int64_t at_us =
        since_us + guard_hedge_delay_us(&failover->timeouts, lease_us, guard->writer->state.valid_until_us - since_us,
                                        wait->reconnect_window_ms * 1000ll, rank);
    /* The first pong follows the activation, for which the point must first catch up with the events. If they
     * stop, the point must be admitted at another node before the leader deregisters it, one lease later. */
    if (guard->writer->state.time_us == 0) {
        const int64_t limit_us = 2 * lease_us << min_i64(failover->timeouts.slow_starts, SLOW_START_DOUBLINGS_MAX);
        at_us = max_i64(at_us, min_i64(wait->event_us + lease_us * 2 / 3, since_us + limit_us));
    }
    return at_us + min_i64(wait->late_us, lease_us);
}

/* Returns the timeout `at_us`, or an earlier one if a starting point has no connection, or if checks and sessions of a
 * predecessor await the first lease. */
static int64_t shorten_for_start(const struct lapse_guard *guard, int64_t at_us)
{
    const int64_t silent_us =
        max_i64(guard->loop->failover.wait.step_us, guard->loop->stream.last_contact_us) + START_SILENCE_US;
    const bool is_connecting = guard->writer->state.time_us == 0 && guard->loop->stream.state == GUARD_STREAM_CLOSED;
    const bool is_urgent = (is_connecting || guard->writer->inherited_until_us != 0) &&
                           silent_us < guard->loop->failover.started_us + GUARD_TAKEOVER_MS * 1000;
    return is_urgent && at_us != INT64_MAX ? min_i64(at_us, silent_us) : at_us;
}

/* Sets the guard's status message while its stream is overdue. */
static void report_overdue(struct lapse_guard *guard, bool is_overdue, const char *reason)
{
    const struct guard_stream *stream = &guard->loop->stream;
    struct guard_wait *wait = &guard->loop->failover.wait;
    char message[LAPSE_ERROR_MESSAGE_SIZE] = "";
    if (wait->is_overdue == is_overdue || stream->state == GUARD_STREAM_CLOSED || guard_stream_is_cancelled(stream))
        return;
    wait->is_overdue = is_overdue;
    if (is_overdue)
        (void)snprintf(message, sizeof message, "%s: %s", link_connection_endpoint(stream->attempt.connection), reason);
    guard_set_message(guard, message);
}

int64_t guard_failover_check(struct lapse_guard *guard, int64_t now_us)
{
    const char *reason = "";
    /* Extend the wait by this thread's delay, plus some time to read the messages that have arrived meanwhile. */
    if (now_us - LATE_US > guard->loop->due_us)
        guard->loop->failover.wait.late_us += now_us - guard->loop->due_us + LATE_US;
    const int64_t at_us = shorten_for_start(guard, compute_timeout(guard, &reason));
    const int64_t interval_us =
        now_us < at_us ? 0 : guard_hedge_interval_us(guard->writer->state.valid_until_us - now_us);
    report_overdue(guard, now_us >= at_us, reason);
    link_hedge(guard->client->link, (uint32_t)(interval_us / 1000));
    if (now_us < at_us && guard_stream_is_admitted(&guard->loop->stream))
        guard_hedge_cancel(guard, NULL);
    return min_i64(now_us < at_us ? at_us : now_us + interval_us, guard_hedge_expire(guard, now_us));
}
