/* Terminates a session and verifies the termination.
 *
 *   the guard requests a termination, or the client disconnects
 *     --> session_end_for, session_finish: relaying stops; the watchdog terminates the backend
 *     --> session_on_server_closed: the client receives the reason; the watchdog checks for remnants
 *     --> session_on_watchdog_report(GONE): the unfinished statements are logged
 *     --> session_end_access: the guard session is closed, which confirms the revocation
 *
 * A closed connection proves nothing, because its statement may still be running on the server. Only the watchdog's
 * report counts. A session does not start unless the watchdog finds it on the server, because the watchdog could not
 * terminate it otherwise. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/integrations/proxy/scan.h"
#include "client/integrations/proxy/session_internal.h"
#include "net/tcp_socket.h"
#include "proto/grant/reasons.h"

#define FAILURE_SIZE (LAPSE_ERROR_MESSAGE_SIZE + 100)
/* The watchdog enforces a deadline with this delay, so that a running proxy acts first and reports the reason. */
#define DEADLINE_GRACE_MS 1000
/* The estimate of a deadline changes with each lease renewal. Changes below this value are not sent to the watchdog. */
#define DEADLINE_TOLERANCE_MS 250
/* Time after which the connection of a terminated session is closed if the server does not respond on it. */
#define CLOSE_TIMEOUT_MS 10000
/* Time after which the proxy closes the connection of a backend that the watchdog has not terminated. */
#define TERMINATE_GRACE_MS 2000
/* Time after which the login of a terminated session is aborted. Most logins complete earlier, so that the watchdog
 * can verify the exit of their backends. */
#define LOGIN_GRACE_MS 500

void session_finish(struct proxy_session *session)
{
    if (session->state != SESSION_OPEN)
        return;
    session->state = SESSION_ENDING;
    session_schedule(session);
    if (session->server != NULL && session->server_fd >= 0)
        tcp_socket_set_timeout(session->server_fd, CLOSE_TIMEOUT_MS, CLOSE_TIMEOUT_MS);
    session->end_at_ms = 0;
}

void session_end_backend(struct proxy_session *session)
{
    watchdog_send(session->upstream->watchdog,
                  &(struct watchdog_command){.kind = WATCHDOG_TERMINATE, .session = session});
    const int64_t now_ms = clock_boot_ms();
    session->end_at_ms = now_ms + 1000;
    if (session->close_at_ms == 0)
        session->close_at_ms = now_ms + TERMINATE_GRACE_MS;
    /* The watchdog may be blocked. A backend usually exits without its client, but only the watchdog verifies that.
     * Closing with an error discards the queued statements. */
    if (now_ms >= session->close_at_ms && session->server != NULL)
        stream_close(session->server, &(struct lapse_error){.code = LAPSE_UNAVAILABLE});
}

void session_end_for(struct proxy_session *session, const char *reason)
{
    if (session->end_reason[0] == '\0')
        (void)snprintf(session->end_reason, sizeof session->end_reason, "%s", reason);
    if (session->working && session->abort_ms == 0)
        session->abort_ms = clock_boot_ms() + LOGIN_GRACE_MS;
    if (session->state != SESSION_OPEN)
        return; /* A login in progress checks `reason` when it completes. */
    session_finish(session);
    session_end_backend(session);
}

static void describe_failure(const struct proxy_session *session, char failure[FAILURE_SIZE])
{
    (void)snprintf(failure, FAILURE_SIZE, "session %s, backend PID %d: %s", session->id, session->backend,
                   session->lost);
}

/* The audit record has the form "backend=4711 log-id=695f0c2e.1267 session=... statements=12 sha256=...". */
void session_end_access(struct proxy_session *session)
{
    char failure[FAILURE_SIZE];
    char record[513]; /* The guard's limit for a record. */
    const char *standbys;
    (void)snprintf(record, sizeof record, "backend=%d log-id=%s ", session->backend, session->on_server.log_id);
    if (watchdog_is_ready(session->upstream->watchdog, &standbys) && *standbys != '\0')
        cstr_append(record, sizeof record, "standbys-not-looked-at=(%.150s) ", standbys);
    if (session->on_server.accepts_passwords)
        cstr_append(record, sizeof record, "passwords-valid-for=%s ", session->role->name);
    if (session->lines != NULL) {
        uint64_t unseen = pg_trace_unseen(session->trace);
        const size_t len = strlen(record);
        pg_trace_free(session->trace, clock_boot_us());
        statement_lines_end(session->lines, unseen, record + len, sizeof record - len);
    }
    session->trace = NULL;
    session->lines = NULL;
    session->state = SESSION_FINISHED;
    describe_failure(session, failure);
    session_release_access(session, record, session->is_abandoned ? failure : NULL);
}

/* `end_reason` is the guard's code, optionally with a colon and a detail, or a sentence of the proxy. */
void session_send_termination_error(struct proxy_session *session)
{
    char message[300], code[32], hint[REASON_MESSAGE_SIZE];
    (void)snprintf(code, sizeof code, "%.*s", (int)strcspn(session->end_reason, ":"), session->end_reason);
    const bool is_code = reason_text(code) != code;
    const char *failure = reason_point_failure(code);
    if (!is_code)
        (void)snprintf(message, sizeof message, "terminating connection: %s (grant %s)", session->end_reason,
                       session->grant);
    else if (failure != NULL)
        (void)snprintf(message, sizeof message,
                       "terminating connection because the proxy %s (%s); grant %s may still be active", failure, code,
                       session->grant);
    else
        (void)snprintf(message, sizeof message, "your access has ended: %s (grant %s)", session->end_reason,
                       session->grant);
    const struct reason_case about = {session->database->resource, session->role->action, session->grant};
    if (failure != NULL)
        (void)reason_advice(code, &about, hint);
    else
        (void)reason_explain(code, &about, hint);
    session_send_report(session, &(struct pg_error_report){"FATAL", "57P01", message, is_code ? hint : NULL});
}

/* Notifies the client immediately. The guard is notified after the watchdog has checked the server for remnants. */
void session_on_server_closed(struct stream *server, const struct lapse_error *cause)
{
    struct proxy_session *session = server->owner;
    (void)cause;
    session->server = NULL;
    /* Responses remain only after a failure of the connection. Their statements are logged as unfinished. */
    buf_free(&session->responses.unprocessed);
    /* The watchdog may have terminated the session before the guard's notification arrived. */
    if (session->end_reason[0] == '\0' && session->state == SESSION_OPEN &&
        !lapse_guard_session_is_valid(session->access)) {
        struct lapse_guard_session_status status;
        lapse_guard_session_get_status(session->access, &status);
        CHECK(pthread_mutex_lock(&session->host->lock) == 0);
        (void)snprintf(session->end_reason, sizeof session->end_reason, "%s",
                       session->notifications.must_end ? session->notifications.reason : status.end_reason);
        session->revision = session->notifications.revision;
        CHECK(pthread_mutex_unlock(&session->host->lock) == 0);
    }
    session_finish(session);
    if (session->client != NULL) {
        if (session->end_reason[0] != '\0' && !session->halfway &&
            stream_pending(session->client) < LIMIT_STREAM_LOW_WATER)
            session_send_termination_error(session);
        stream_close(session->client, NULL);
    }
    watchdog_send(session->upstream->watchdog,
                  &(struct watchdog_command){.kind = WATCHDOG_CHECK_REMNANTS, .session = session});
}

/* --- The watchdog's reports --------------------------------------------------------------------------------------- */

/* Sends the session's deadline to the watchdog if it has changed. The watchdog needs the deadline if the proxy freezes
 * while it is configured to keep sessions after its lease has expired. */
static void update_deadline(struct proxy_session *session)
{
    struct lapse_guard_session_status status;
    if (session->access == NULL || session->settings->config.point.end_when_stale == END_WHEN_STALE_YES)
        return;
    lapse_guard_session_get_status(session->access, &status);
    const struct watchdog_command command = {.kind = WATCHDOG_SET_DEADLINE,
                                             .session = session,
                                             .until_ms = clock_boot_ms() + status.left_ms + DEADLINE_GRACE_MS};
    if (llabs(command.until_ms - session->watchdog_deadline_ms) > DEADLINE_TOLERANCE_MS &&
        watchdog_send(session->upstream->watchdog, &command))
        session->watchdog_deadline_ms = command.until_ms;
}

static void drop_connection(struct proxy_session *session)
{
    PQfinish(session->connection);
    session->connection = NULL;
}

static void on_unseen(struct proxy_session *session, const char *reason)
{
    session->watched = false;
    drop_connection(session);
    log_warn("rejecting a session, because the proxy would be unable to terminate it on the database server",
             LOG_STR("database", session->database->name), LOG_STR("error", reason));
    session_release_access(session, "not started", NULL);
    if (session->state == SESSION_LOGIN)
        session_refuse(session, "08001", reason, "The proxy's operator can diagnose this with: lapse proxy --check");
}

/* Disconnects the client. The session counts as open until the watchdog verifies that it is gone. */
static void on_lost(struct proxy_session *session, const char *reason)
{
    log_error("a session may still be open on the database server", LOG_STR("grant", session->grant),
              LOG_STR("subject", session->subject), LOG_STR("session", session->id),
              LOG_U64("backend", session->backend), LOG_STR("error", reason));
    (void)snprintf(session->lost, sizeof session->lost, "%s", reason);
    if (session->server == NULL)
        return;
    session_end_for(session, "the proxy can no longer control this session on the database server");
    stream_close(session->server, NULL);
}

/* Releases a session that the watchdog no longer tracks. The audit record covers all of the session's lines, so the
 * scheduler first writes those of the unfinished statements, of which there can be thousands. */
static void on_untracked(struct proxy_session *session)
{
    session->watched = false;
    if (session->trace != NULL)
        pg_trace_end(session->trace, clock_boot_us());
    if (session->trace != NULL && pg_trace_has_backlog(session->trace)) {
        session->state = SESSION_LOGGING;
        session_schedule(session);
    } else {
        session_end_access(session);
    }
}

void session_on_watchdog_report(void *arg, enum watchdog_report_kind report, const char *reason)
{
    struct proxy_session *session = arg;
    if (report == WATCHDOG_SEEN) {
        scan_note_server(session->upstream->scan, session->upstream->workers, reason);
        update_deadline(session);
        if (session->state == SESSION_LOGIN)
            session_serve(session);
        drop_connection(session);
        if (session->server == NULL)
            watchdog_send(session->upstream->watchdog,
                          &(struct watchdog_command){.kind = WATCHDOG_CHECK_REMNANTS, .session = session});
    } else if (report == WATCHDOG_UNSEEN) {
        on_unseen(session, reason);
    } else if (report == WATCHDOG_CANCELLED) {
        session_on_cancelled(session);
    } else if (report == WATCHDOG_BLOCKING) {
        log_warn("terminating a session that locks a system catalog", LOG_STR("grant", session->grant),
                 LOG_STR("subject", session->subject), LOG_STR("session", session->id));
        session_end_for(session, reason);
    } else if (report == WATCHDOG_LOST) {
        on_lost(session, reason);
    } else if (report == WATCHDOG_ABANDONED) {
        on_lost(session, reason);
        session->is_abandoned = true;
        on_untracked(session);
    } else {
        log_info("session ended", LOG_STR("grant", session->grant), LOG_STR("subject", session->subject),
                 LOG_STR("session", session->id), LOG_U64("revision", session->revision),
                 LOG_STR("reason", session->end_reason[0] == '\0' ? "disconnected" : session->end_reason));
        on_untracked(session);
    }
    session_free_if_unused(session);
}

/* Opens an exposure for a session that has lost access and may still be running on the server. WATCHDOG_GONE resolves
 * the exposure. */
static void report_lost(struct proxy_session *session)
{
    char failure[FAILURE_SIZE];
    if (session->lost[0] == '\0' || session->access == NULL || session->is_lost_reported ||
        session->report_lost_ms == 0 || clock_boot_ms() < session->report_lost_ms)
        return;
    describe_failure(session, failure);
    lapse_guard_session_failed(session->access, failure);
    session->is_lost_reported = true;
}

void session_check_watched(struct proxy_session *session)
{
    const char *problem;
    update_deadline(session);
    if (session->state != SESSION_LOGIN)
        report_lost(session);
    else if (!watchdog_is_ready(session->upstream->watchdog, &problem))
        session_refuse(session, "57P03", problem, "The proxy's operator can diagnose this with: lapse proxy --check");
}
