/* The main loop of the guard's thread.
 *
 * Every message, timer and call from another thread leads to run_iteration(), which always works in this order:
 *
 *   publish a view          new checks use it; grants removed from the cache are already invisible
 *   terminate sessions      on_terminate_session, for sessions whose grants have ended or passed their deadlines
 *   acknowledge             `received`, and `enforced` up to the oldest closing session, if the set of unverified
 *                           sessions is committed
 *   send the other messages, and sleep until the next due time
 */
#include "client/lib/guard/stream/guard_loop.h"

#include <openssl/rand.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/lib/guard/limits.h"
#include "net/tls/tls.h"

/* Maximum time for which the guard's thread sleeps before it checks a distant deadline again. */
#define RECHECK_INTERVAL_MS 60000
#define DEREGISTER_MS 1000 /* How long lapse_guard_close waits for the stream to close. */
#define TIMER_SLACK_MS 2   /* Allowance for rounding errors when timer expiries are compared. */

/* --- One iteration ------------------------------------------------------------------------------------------------ */

static void report_state(struct lapse_guard *guard, int64_t now_us)
{
    enum lapse_guard_state state = guard_view_state(guard_view(guard), now_us);
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    if (state == guard->loop->reported_state)
        return;
    guard_mutex_lock(guard);
    memcpy(message, guard->shared->message, sizeof message);
    guard_mutex_unlock(guard);
    guard->loop->reported_state = state;
    if (guard->callbacks.on_state != NULL)
        guard->callbacks.on_state(guard->arg, state, message);
}

static void run_session_callbacks(struct lapse_guard *guard)
{
    struct lapse_guard_session *session;
    enum session_call what;
    guard_mutex_lock(guard);
    while ((session = guard_sessions_take_call(&guard->shared->sessions, &what)) != NULL) {
        const struct lapse_guard_callbacks *callbacks = &guard->callbacks;
        char grant[GRANT_ID_TEXT_SIZE];
        bool ends = what == SESSION_CALL_TERMINATE;
        CHECK(!ends || session->phase != SESSION_OPEN); /* The session delays `enforced`, or is an exposure (E2). */
        char *detail = ends ? mem_strdup(session->detail) : NULL; /* The callback may free the session. */
        const struct lapse_guard_termination ending = {
            .grant = grant,
            .reason = ends ? session->reason : "EXPIRED",
            .detail = ends ? detail : "",
            .left_ms = ends ? 0 : session->end_ms - guard_session_time(guard).ms,
            .revision = ends ? session->revision : 0,
            .deadline_ms = ends ? 0 : session->end_ms,
        };
        grant_id_format(ends ? session->ended_grant : session->group->grant, grant);
        guard->shared->calling = session;
        guard_mutex_unlock(guard);
        if (ends && !guard->settings.records_denials)
            guard_record_termination(session, ending.reason, false);
        if (ends)
            callbacks->on_terminate_session(guard->arg, session, &ending);
        else if (what == SESSION_CALL_WARN)
            callbacks->on_warn_session(guard->arg, session, &ending);
        else if (callbacks->on_move_session != NULL)
            callbacks->on_move_session(guard->arg, session, grant);
        free(detail);
        guard_mutex_lock(guard);
        guard->shared->calling = NULL;
        CHECK(pthread_cond_broadcast(&guard->changed) == 0);
    }
    guard_mutex_unlock(guard);
}

/* Terminates sessions after their deadline or the lease's expiry, queues warnings, marks sessions whose termination
 * has timed out, records deferred sessions, and updates the uses. Returns when it must run again. */
static int64_t check_sessions(struct lapse_guard *guard)
{
    guard_mutex_lock(guard);
    const struct session_time now = guard_session_time(guard);
    const int64_t until_us = guard_view_sessions_until_us(guard_view(guard));
    guard_end_overdue(guard);
    int64_t overdue_us = min_i64(guard_sessions_mark_overdue(&guard->shared->sessions, now.us),
                                 until_us > now.us ? until_us : INT64_MAX);
    overdue_us = min_i64(overdue_us, session_reports_record_due(&guard->shared->sessions, now.us));
    overdue_us = min_i64(overdue_us, guard_uses_update(guard, &guard->writer->state, now.us));
    int64_t due_ms = guard_sessions_due_ms(&guard->shared->sessions);
    guard_mutex_unlock(guard);
    if (due_ms == INT64_MAX)
        return overdue_us;
    /* The upper bound of cluster time allows for clock drift and advances 49 ms per 48 ms of local time, so wake up
     * slightly earlier. */
    int64_t left_ms = due_ms - now.ms < RECHECK_INTERVAL_MS ? due_ms - now.ms : RECHECK_INTERVAL_MS;
    return min_i64(now.us + left_ms * 980, overdue_us);
}

/* Raises the revision that the guard confirms as enforced, as far as rule E2 allows (docs/design/exposures.md). Also
 * starts a scan for leftover sessions if one is due. */
static void confirm_sessions(struct lapse_guard *guard)
{
    guard_mutex_lock(guard);
    struct guard_sessions *sessions = &guard->shared->sessions;
    sessions->received = guard->writer->state.received;
    const struct lapse_guard_session *oldest = TAILQ_FIRST(&sessions->ending);
    guard_exposures_settle_scan(&sessions->exposures, oldest == NULL ? INT64_MAX : oldest->ending_us);
    const uint64_t enforced = min_u64(
        guard_exposures_confirmable(&sessions->exposures, guard_sessions_settled(sessions)), guard_uses_settled(guard));
    guard_missed_locks_settle(guard, enforced);
    const bool starts_scan = guard->loop->reported_state == LAPSE_GUARD_DECIDING && !guard->shared->is_flushing &&
                             guard_exposures_start_scan(&sessions->exposures, guard->writer->state.received);
    if (guard->shared->is_flushing)
        CHECK(pthread_cond_broadcast(&guard->changed) == 0);
    guard_mutex_unlock(guard);
    guard_state_enforce(&guard->writer->state, enforced);
    if (starts_scan)
        guard->callbacks.on_scan(guard->arg);
}

/* Returns true if a receipt would overtake the report that access is only observed (E11). */
static bool lacks_observation(struct lapse_guard *guard)
{
    guard_mutex_lock(guard);
    const bool is_lacking = guard_exposures_lacks_observation(&guard->shared->sessions.exposures);
    guard_mutex_unlock(guard);
    return is_lacking;
}

static void on_timer(uv_timer_t *timer);

static void arm_timer(struct lapse_guard *guard, int64_t due_us)
{
    int64_t left_us = clock_timer_us(due_us - guard_now_us(guard));
    uint64_t ms = left_us <= 0 ? 0 : (uint64_t)(left_us + 999) / 1000;
    if (due_us == INT64_MAX)
        uv_timer_stop(&guard->loop->timer);
    else
        CHECK(uv_timer_start(&guard->loop->timer, on_timer, ms, 0) == 0);
}

static void run_iteration(struct lapse_guard *guard)
{
    CHECK(client_is_own_thread(guard->client));
    int64_t now_us = guard_now_us(guard);
    if (guard->writer->state.time_us != 0) /* Accept new node certificates even if this machine's clock is behind. */
        tls_set_latest(guard_state_time_ms(&guard->writer->state, now_us));
    if (guard->writer->changed_view)
        guard_publish(guard);
    int64_t due_us = check_sessions(guard);
    report_state(guard, now_us);
    if (!lacks_observation(guard) && !guard_withholds_reports(guard))
        guard_state_receive(&guard->writer->state);
    run_session_callbacks(guard);
    confirm_sessions(guard);
    guard_second_stream_update(guard, now_us);
    due_us =
        min_i64(due_us, guard->writer->state.valid_until_us > now_us ? guard->writer->state.valid_until_us : INT64_MAX);
    due_us = min_i64(due_us, guard_failover_check(guard, now_us));
    due_us = min_i64(due_us, guard_send_due(guard, now_us));
    due_us = min_i64(due_us, guard_history_notify(guard, now_us));
    /* The timer's clock stops while the machine is suspended, so also compare its remaining time. */
    int64_t armed_ms = (int64_t)uv_timer_get_due_in(&guard->loop->timer);
    if (due_us != guard->loop->due_us || !uv_is_active((uv_handle_t *)&guard->loop->timer) ||
        armed_ms > (due_us - now_us) / 1000 + TIMER_SLACK_MS)
        arm_timer(guard, due_us);
    guard->loop->due_us = max_i64(due_us, now_us);
}

static void on_timer(uv_timer_t *timer)
{
    struct lapse_guard *guard = timer->data;
    if (!guard->loop->closing)
        run_iteration(guard);
    else if (guard->loop->stream.state != GUARD_STREAM_CLOSED && guard_now_us(guard) >= guard->loop->close_by_us)
        guard_stream_cancel(guard, "the guard is closed");
    else if (guard->loop->stream.state != GUARD_STREAM_CLOSED)
        arm_timer(guard, guard->loop->close_by_us);
}

static void run_iteration_task(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, wake_task);
    if (!guard->loop->closing)
        run_iteration(guard);
}

/* --- Tasks and notifications -------------------------------------------------------------------------------------- */

void guard_loop_on_membership(void *arg)
{
    struct lapse_guard *guard = arg;
    const struct membership *membership = link_membership(guard->client->link);
    struct guard_members members = {0};
    for (uint32_t i = 0; i < membership->n_nodes; i++)
        members.ids[i] = membership->nodes[i].id;
    if (!guard->loop->closing)
        guard_publish_members(guard, &members);
}

static void run_reload(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, reload_task);
    if (guard->loop->closing)
        return;
    guard_hedge_stop(guard);
    link_renew(guard->client->link);
    guard_stream_cancel(guard, "the certificate was reloaded");
    guard->loop->failover.pending.not_before_ms = 0;
    client_process_queue(guard->client);
}

static void on_standby(void *guard)
{
    guard_wake(guard);
}

static void run_register(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, register_task);
    guard_mutex_lock(guard);
    guard_sessions_mark_failed(&guard->shared->sessions);
    guard_mutex_unlock(guard);
    guard_failover_start(guard);
    run_iteration(guard);
}

static void run_start(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, start_task);
    CHECK(uv_timer_init(client_thread_loop(guard->client->thread), &guard->loop->timer) == 0);
    guard->loop->timer.data = guard;
    guard->client->on_move = guard_failover_on_move;
    guard->client->on_hedge = guard_hedge_start;
    guard->client->on_standby = on_standby;
    guard->client->on_move_arg = guard;
    if (!guard->settings.defers_registration)
        run_register(&guard->register_task);
}

static void run_close(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, close_task);
    guard->loop->closing = true;
    guard->loop->history_due_us = 0;
    (void)guard_history_notify(guard, guard_now_us(guard));
    guard_mutex_lock(guard);
    const bool leaves_work = guard->shared->sessions.n > 0 || !TAILQ_EMPTY(&guard->shared->sessions.exposures.entries);
    /* The cluster trusts the reported list of grants only after a goodbye. Otherwise it waits for the lease to
     * expire. */
    const bool is_list_outdated = leaves_work && guard->shared->sessions.exposures.has_unlisted_grant;
    const bool may_deregister = !is_list_outdated && !guard->shared->omits_goodbye;
    guard_mutex_unlock(guard);
    guard_reset(guard, false);
    client_wait_end(guard->client, &guard->loop->failover.pending);
    if (guard->loop->stream.state == GUARD_STREAM_CLOSED) {
        guard_finish(guard);
    } else if (guard_stream_is_usable(&guard->loop->stream) && may_deregister) {
        guard_stream_leave(guard, leaves_work);
        guard->loop->close_by_us = guard_now_us(guard) + DEREGISTER_MS * 1000LL;
        arm_timer(guard, guard->loop->close_by_us);
    } else {
        guard_stream_cancel(guard, "the guard is closed");
    }
}

static void run_leave(struct client_task *task)
{
    struct lapse_guard *guard = CONTAINER_OF(task, struct lapse_guard, leave_task);
    run_session_callbacks(guard);
    run_close(&guard->close_task);
}

/* --- Creating and freeing ----------------------------------------------------------------------------------------- */

void guard_loop_init(struct lapse_guard *guard)
{
    guard->loop = mem_calloc(1, sizeof *guard->loop);
    guard->loop->guard = guard;
    guard->loop->lease_ms = guard->settings.lease_ms;
    guard->loop->tokens_us = guard_now_us(guard);
    guard->loop->tokens = LIMIT_GUARD_MESSAGES_PER_SECOND / 10;
    guard->start_task.run = run_start;
    guard->register_task.run = run_register;
    guard->wake_task.run = run_iteration_task;
    guard->reload_task.run = run_reload;
    guard->leave_task.run = run_leave;
    guard->close_task.run = run_close;
    guard->loop->failover.pending.deadline_ms = INT64_MAX;
    CHECK(RAND_bytes(guard->loop->instance, sizeof guard->loop->instance) == 1);
    guard_batches_init(guard);
}

void guard_loop_free(struct lapse_guard *guard)
{
    buf_free(&guard->loop->batches.bytes);
    free(guard->loop);
}
