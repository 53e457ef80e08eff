/* Shares the loop among the users, and decides when a session's connections are read.
 *
 * The size of some input is a poor measure of its cost, because five bytes from the server can complete a statement
 * with a line of 100 KB. A session therefore works in time slices, and stops between two messages or lines.
 *
 *   input --> a slice at once, if the iteration has time left
 *               \--> unprocessed input --> `runnable` --> further slices, round-robin by user
 *                                     \--> `throttled`, until the user may add to the statement log again
 *
 * A connection is not read while it has unprocessed input, so a session buffers at most one read from each side. The
 * rate limit delays only the client's messages. It never delays a result, its line or a termination. */
#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/session_internal.h"

static void on_idle(uv_idle_t *idle);

/* --- Flow control ------------------------------------------------------------------------------------------------- */

/* Returns false if the client's input must wait until the server has received a cancel request, or has read the
 * client's data and responded to most of it. Also returns false for a throttled session. */
static bool accepts_requests(const struct proxy_session *session)
{
    return session->state == SESSION_OPEN && !session->is_cancelling && !session->throttled.is_queued &&
           stream_pending(session->server) < LIMIT_STREAM_LOW_WATER &&
           (session->trace == NULL || !pg_trace_is_full(session->trace));
}

static bool has_due_lines(const struct proxy_session *session)
{
    return session->trace != NULL && pg_trace_has_backlog(session->trace);
}

static void set_paused(struct stream *stream, struct session_input *input, bool is_paused)
{
    if (stream != NULL && input->is_paused != is_paused)
        stream_pause_reading(stream, is_paused);
    input->is_paused = is_paused;
}

void session_schedule(struct proxy_session *session)
{
    struct session_scheduler *scheduler = &session->host->scheduler;
    const bool has_requests = session->requests.unprocessed.len > 0,
               has_responses = session->responses.unprocessed.len > 0, is_accepting = accepts_requests(session);
    set_paused(session->client, &session->requests, has_requests || !is_accepting);
    /* A session that is ending keeps reading from the server, to detect the close. */
    set_paused(session->server, &session->responses,
               has_responses || (session->state == SESSION_OPEN && session->is_client_behind));
    if (session->state != SESSION_OPEN)
        fair_queue_remove(&scheduler->throttled, &session->throttled);
    if (!has_responses && !(has_requests && is_accepting) && !has_due_lines(session)) {
        fair_queue_remove(&scheduler->runnable, &session->runnable);
    } else if (!session->runnable.is_queued) {
        fair_queue_put(&scheduler->runnable, session->queue_owner, &session->runnable);
        CHECK(uv_idle_start(&scheduler->idle, on_idle) == 0);
    }
}

void session_throttle(struct proxy_session *session)
{
    fair_queue_put(&session->host->scheduler.throttled, session->queue_owner, &session->throttled);
}

/* --- Time slices -------------------------------------------------------------------------------------------------- */

bool session_has_time(const struct proxy_session *session)
{
    return clock_boot_us() - session->slice_began_us < LIMIT_PROXY_SLICE_US;
}

/* Returns the number of bytes consumed. */
static size_t process_input(struct proxy_session *session, const struct session_input *input, struct slice bytes)
{
    if (input == &session->requests)
        return accepts_requests(session) ? session_relay_requests(session, bytes) : 0;
    return has_due_lines(session) ? 0 : session_relay_responses(session, bytes);
}

void session_receive(struct proxy_session *session, struct session_input *input, struct slice bytes)
{
    struct session_scheduler *scheduler = &session->host->scheduler;
    size_t used = 0;
    CHECK(input->unprocessed.len == 0);
    if (scheduler->spent_us < LIMIT_PROXY_ITERATION_US && !session->runnable.is_queued) {
        session->slice_began_us = clock_boot_us();
        used = process_input(session, input, bytes);
        scheduler->spent_us += clock_boot_us() - session->slice_began_us;
    }
    if (used < bytes.len) {
        buf_init(&input->unprocessed, bytes.len - used);
        CHECK(lapse_is_ok(buf_append(&input->unprocessed, bytes.data + used, bytes.len - used)));
    }
    session_schedule(session);
}

static void resume_input(struct proxy_session *session, struct session_input *input)
{
    if (input->unprocessed.len > 0)
        buf_consume(&input->unprocessed, process_input(session, input, buf_slice(&input->unprocessed)));
    if (input->unprocessed.len == 0)
        buf_free(&input->unprocessed);
}

/* Each kind of work advances by at least one message or line, so that none can starve. This may free the session. */
static void run_slice(struct proxy_session *session)
{
    session->slice_began_us = clock_boot_us();
    for (bool has_time = true; has_time && has_due_lines(session); has_time = session_has_time(session))
        pg_trace_step_backlog(session->trace);
    resume_input(session, &session->responses);
    resume_input(session, &session->requests);
    if (session->state == SESSION_LOGGING && !has_due_lines(session))
        session_end_access(session);
    session_schedule(session);
    session_free_if_unused(session);
}

/* --- The scheduler ------------------------------------------------------------------------------------------------ */

static bool has_credit(void *arg, const struct fair_entry *entry)
{
    (void)arg;
    return !statement_lines_must_wait(CONTAINER_OF(entry, const struct proxy_session, throttled)->lines);
}

static void on_idle(uv_idle_t *idle)
{
    struct session_scheduler *scheduler = CONTAINER_OF(idle, struct session_scheduler, idle);
    const int64_t until_us = clock_boot_us() + LIMIT_PROXY_ITERATION_US;
    do {
        struct fair_entry *released = fair_queue_take_if(&scheduler->throttled, has_credit, NULL);
        if (released != NULL)
            run_slice(CONTAINER_OF(released, struct proxy_session, throttled));
        if (!fair_queue_is_empty(&scheduler->runnable)) {
            run_slice(CONTAINER_OF(fair_queue_take(&scheduler->runnable), struct proxy_session, runnable));
        } else if (released == NULL) {
            CHECK(uv_idle_stop(idle) == 0);
            return;
        }
    } while (clock_boot_us() < until_us);
}

void session_scheduler_init(struct session_scheduler *scheduler, uv_loop_t *loop)
{
    fair_queue_init(&scheduler->runnable);
    fair_queue_init(&scheduler->throttled);
    CHECK(uv_idle_init(loop, &scheduler->idle) == 0);
}

void session_scheduler_begin_iteration(struct session_scheduler *scheduler)
{
    scheduler->spent_us = 0;
}

void session_scheduler_tick(struct session_scheduler *scheduler)
{
    if (!fair_queue_is_empty(&scheduler->throttled))
        CHECK(uv_idle_start(&scheduler->idle, on_idle) == 0);
}

void session_scheduler_close(struct session_scheduler *scheduler)
{
    uv_close((uv_handle_t *)&scheduler->idle, NULL);
}
