/* A session's life cycle, its client connection, and notifications from other threads. */
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/log.h"
#include "base/minmax.h"
#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/session_internal.h"
#include "net/host_port.h"

/* Time that a backend gets to exit by itself after its client has disconnected. */
#define LEFT_MS 100
/* Grace period before a session whose termination is not verified becomes an exposure. The watchdog may have to wait
 * for another session of the same revocation to terminate first. If that session is at another proxy, the watchdog
 * needs up to 500 ms to detect its termination, and only then starts the rollback of a prepared transaction. */
#define LOST_GRACE_MS 1200
/* Maximum number of certificates that are checked against the CRLs per tick. */
#define VERIFIED_PER_TICK 64

/* --- Releasing sessions ------------------------------------------------------------------------------------------- */

void proxy_settings_unref(struct proxy_settings *settings)
{
    if (settings != NULL && --settings->refs == 0)
        free(settings);
}

/* This is the only function that frees a session. */
void session_free_if_unused(struct proxy_session *session)
{
    struct session_host *host = session->host;
    if (session->client != NULL || session->server != NULL || session->working || session->watched ||
        session->access != NULL)
        return;
    CHECK(pthread_mutex_lock(&host->lock) == 0);
    if (session->noted)
        TAILQ_REMOVE(&host->noted, session, note);
    CHECK(pthread_mutex_unlock(&host->lock) == 0);
    TAILQ_REMOVE(&host->sessions, session, entry);
    host->n_sessions--;
    fair_queue_remove(&host->scheduler.runnable, &session->runnable);
    OPENSSL_cleanse(session->token_sha256, sizeof session->token_sha256);
    buf_free(&session->input);
    buf_free(&session->held);
    buf_free(&session->requests.unprocessed);
    buf_free(&session->responses.unprocessed);
    pg_frames_free(&session->from_client);
    pg_frames_free(&session->from_server);
    proxy_settings_unref(session->settings);
    free(session);
}

/* --- Messages to the client --------------------------------------------------------------------------------------- */

/* Ignores write errors. A client that does not read misses the message, and its connection is or will soon be
 * closed. */
void session_send(struct stream *stream, const struct buf *bytes)
{
    lapse_result sent = stream == NULL ? lapse_ok() : stream_write(stream, buf_slice(bytes));
    (void)sent;
}

void session_send_report(struct proxy_session *session, const struct pg_error_report *report)
{
    struct buf out;
    buf_init(&out, PG_OPENING_MAX);
    if (lapse_is_ok(pg_write_error_report(&out, report)))
        session_send(session->client, &out);
    buf_free(&out);
}

void session_refuse(struct proxy_session *session, const char *sqlstate, const char *message, const char *hint)
{
    session_send_report(session, &(struct pg_error_report){"FATAL", sqlstate, message, hint});
    session->state = SESSION_FINISHED;
    if (session->client != NULL)
        stream_close(session->client, NULL);
}

void session_release_access(struct proxy_session *session, const char *record, const char *failure)
{
    struct lapse_guard_session *access = session->access;
    session->access = NULL;
    if (access == NULL)
        return;
    lapse_guard_session_close(access, &(struct lapse_guard_session_result){.record = record, .failure = failure});
    shared_role_request_cleanup(session->database, session->role->name);
}

/* --- The client's connection -------------------------------------------------------------------------------------- */

static void on_client_open(struct stream *client, const struct stream_peer *peer)
{
    struct proxy_session *session = client->owner;
    const struct host_port_parts parts = host_port_split(slice_str(peer->address));
    session->peer = *peer;
    (void)snprintf(session->address, sizeof session->address, "%.*s", (int)parts.host.len,
                   (const char *)parts.host.data);
    session->state = SESSION_STARTUP;
}

static void on_client_data(struct stream *client, struct slice bytes)
{
    struct proxy_session *session = client->owner;
    if (session->state == SESSION_OPEN)
        session_receive(session, &session->requests, bytes);
    else if (session->state < SESSION_OPEN)
        session_receive_startup(session, bytes);
}

/* An idle backend exits when it receives Terminate, and the watchdog terminates a busy backend. Terminate is not sent
 * after a partial message, because the server would read it as the rest of that message and execute something that the
 * client never completed. */
static void on_client_closed(struct stream *client, const struct lapse_error *cause)
{
    struct proxy_session *session = client->owner;
    struct buf terminate;
    session->client = NULL;
    /* Any peer can cause this line, and so can a proxy that lacks CPU time. */
    if (session->state < SESSION_LOGIN && cause != NULL && cause->code == LAPSE_DEADLINE_EXCEEDED)
        log_debug("a connection timed out before its login", LOG_STR("error", cause->message));
    if (session->working)
        session_cancel_login(session);
    if (session->state == SESSION_OPEN) {
        buf_init(&terminate, 16);
        session_finish(session);
        session->end_at_ms = clock_boot_ms() + LEFT_MS;
        if (pg_frames_is_between(&session->from_client) && lapse_is_ok(pg_write(&terminate, 'X', slice_of(NULL, 0))))
            session_send(session->server, &terminate);
        buf_free(&terminate);
    }
    session_free_if_unused(session);
}

bool session_accept(void *arg, struct stream *client, const char *address)
{
    static const struct stream_handler handler = {.on_open = on_client_open,
                                                  .on_data = on_client_data,
                                                  .on_drain = session_on_client_drained,
                                                  .on_close = on_client_closed};
    struct session_host *host = arg;
    if (host->n_sessions >= LIMIT_PROXY_CONNECTIONS + LIMIT_PENDING_CONNECTIONS)
        return false;
    struct proxy_session *session = mem_calloc(1, sizeof *session);
    session->host = host;
    session->settings = host->settings;
    session->settings->refs++;
    session->client = client;
    session->identity_number = host->identity_number;
    (void)snprintf(session->peer.address, sizeof session->peer.address, "%s", address);
    buf_init(&session->input, SESSION_INPUT_MAX);
    buf_init(&session->held, SESSION_HOLD_MAX);
    pg_frames_init(&session->from_client, PG_TRACE_FRONT_MAX);
    pg_frames_init(&session->from_server, 1024);
    TAILQ_INSERT_TAIL(&host->sessions, session, entry);
    host->n_sessions++;
    stream_set_handler(client, handler, session);
    return true;
}

/* --- Notifications from the guard's thread and the workers -------------------------------------------------------- */

void session_notify_and_unlock(struct proxy_session *session)
{
    struct session_host *host = session->host;
    if (!session->noted)
        TAILQ_INSERT_TAIL(&host->noted, session, note);
    session->noted = true;
    if (!host->is_closed)
        async_notify_send(&host->notify);
    CHECK(pthread_mutex_unlock(&host->lock) == 0);
}

void session_on_end(struct lapse_guard_session *access, const struct lapse_guard_termination *ending)
{
    struct proxy_session *session = lapse_guard_session_data(access);
    CHECK(pthread_mutex_lock(&session->host->lock) == 0);
    (void)snprintf(session->notifications.reason, sizeof session->notifications.reason, "%s%s%s", ending->reason,
                   *ending->detail == '\0' ? "" : ": ", ending->detail);
    session->notifications.revision = ending->revision;
    session->notifications.must_end = true;
    session_notify_and_unlock(session);
}

void session_on_move(struct lapse_guard_session *access, const char *grant)
{
    struct proxy_session *session = lapse_guard_session_data(access);
    CHECK(pthread_mutex_lock(&session->host->lock) == 0);
    (void)snprintf(session->notifications.grant, sizeof session->notifications.grant, "%s", grant);
    session_notify_and_unlock(session);
}

void session_on_warn(void *point, struct lapse_guard_session *access, const struct lapse_guard_termination *ending)
{
    struct proxy_session *session = lapse_guard_session_data(access);
    char end[DURATION_END_SIZE]; /* The warning states an absolute time, because a client may display it later. */
    (void)point;
    if (session == NULL)
        return;
    duration_format_end(ending->left_ms, end);
    CHECK(pthread_mutex_lock(&session->host->lock) == 0);
    (void)snprintf(session->notifications.warning, sizeof session->notifications.warning,
                   "your access expires at %s (grant %s)", end, ending->grant);
    session_notify_and_unlock(session);
}

/* Processes the notifications of one session after another, until none is left. */
static void on_notified(struct async_notify *notify)
{
    struct session_host *host = CONTAINER_OF(notify, struct session_host, notify);
    for (;;) {
        struct session_notifications notifications;
        CHECK(pthread_mutex_lock(&host->lock) == 0);
        struct proxy_session *session = TAILQ_FIRST(&host->noted);
        if (session != NULL) {
            TAILQ_REMOVE(&host->noted, session, note);
            session->noted = false;
            notifications = session->notifications;
            session->notifications = (struct session_notifications){0};
        }
        CHECK(pthread_mutex_unlock(&host->lock) == 0);
        if (session == NULL)
            return;
        if (notifications.grant[0] != '\0')
            (void)snprintf(session->grant, sizeof session->grant, "%s", notifications.grant);
        if (notifications.warning[0] != '\0' && session->state == SESSION_OPEN && !session->halfway) {
            char hint[120];
            (void)snprintf(hint, sizeof hint, "To request more time, run: lapse extend %s --duration 1h --reason WHY",
                           session->grant);
            session_send_report(session, &(struct pg_error_report){"WARNING", "01000", notifications.warning, hint});
        }
        if (notifications.must_end) {
            session->revision = notifications.revision;
            session->report_lost_ms = clock_boot_ms() + LOST_GRACE_MS;
            if (session->state == SESSION_ENDING && session->server != NULL)
                session_end_backend(session); /* A revocation does not wait for LEFT_MS. */
            session_end_for(session, notifications.reason);
        }
        if (notifications.logged_in)
            session_on_logged_in(session); /* This may free the session. */
    }
}

/* --- All sessions ------------------------------------------------------------------------------------------------- */

void session_host_init(struct session_host *host, struct enforcement_point *point)
{
    host->point = point;
    TAILQ_INIT(&host->sessions);
    TAILQ_INIT(&host->noted);
    session_scheduler_init(&host->scheduler, &point->loop);
    CHECK(pthread_mutex_init(&host->lock, NULL) == 0);
    CHECK(async_notify_init(&host->notify, &point->loop, on_notified));
}

bool session_host_is_drained(const struct session_host *host)
{
    const struct proxy_session *session;
    TAILQ_FOREACH (session, &host->sessions, entry)
        if (session->lost[0] == '\0' || session->client != NULL || session->server != NULL ||
            session->state == SESSION_LOGGING)
            return false;
    return true;
}

void session_host_close(struct session_host *host)
{
    CHECK(session_host_is_drained(host));
    CHECK(pthread_mutex_lock(&host->lock) == 0);
    host->is_closed = true;
    CHECK(pthread_mutex_unlock(&host->lock) == 0);
    async_notify_close(&host->notify, NULL);
    session_scheduler_close(&host->scheduler);
}

void session_host_free(struct session_host *host)
{
    struct proxy_session *session;
    while ((session = TAILQ_FIRST(&host->sessions)) != NULL) {
        session->access = NULL;
        session->watched = false;
        session_end_access(session);
        session_free_if_unused(session);
    }
}

void session_host_confirm(const struct session_host *host, const struct proxy_upstream *upstream)
{
    struct watchdog_command command = {.kind = WATCHDOG_CONFIRM, .since_ms = clock_boot_ms()};
    struct lapse_guard_status status;
    const struct proxy_session *session;
    lapse_guard_get_status(host->point->guard, &status);
    TAILQ_FOREACH (session, &host->sessions, entry) {
        if (session->upstream != upstream)
            continue;
        /* A login that waits for a worker or a reset has no backend. */
        const int64_t connecting_ms = session->on_server.connecting_ms;
        if (session->working && connecting_ms != 0)
            command.since_ms = min_i64(command.since_ms, connecting_ms);
        /* The watchdog does not claim the backend of a lost session. */
        if (!session->working && session->access != NULL && session->lost[0] == '\0' &&
            (status.state != LAPSE_GUARD_DECIDING || !lapse_guard_session_is_valid(session->access)))
            return;
    }
    watchdog_send(upstream->watchdog, &command);
}

void session_host_renew_watchdog(const struct session_host *host, struct watchdog *watchdog)
{
    struct lapse_guard_status status;
    lapse_guard_get_status(host->point->guard, &status);
    watchdog_send(watchdog, &(struct watchdog_command){.kind = WATCHDOG_ALLOW,
                                                       .is_stopping = host->draining,
                                                       .until_ms = clock_boot_ms() + status.sessions_valid_for_ms});
}

/* Checks the CRLs for some sessions that have not been checked since the CA file was reloaded. A session outlasts the
 * replacement of its CA, because its grant limits it. Its TLS stream closes by itself at an expiry (net/tls/tls.h). */
static void verify_certificates(struct session_host *host)
{
    static const char reason[] = "your certificate was revoked";
    unsigned n_verified = 0;
    struct proxy_session *session, *next;
    for (session = TAILQ_FIRST(&host->sessions); session != NULL && n_verified < VERIFIED_PER_TICK; session = next) {
        next = TAILQ_NEXT(session, entry);
        if (session->identity_number == host->identity_number || session->client == NULL ||
            session->peer.principal[0] == '\0' || session->state > SESSION_OPEN)
            continue;
        n_verified++;
        session->identity_number = host->identity_number;
        if (!tls_stream_is_revoked(session->client, host->point->identity))
            continue;
        session_end_for(session, reason);
        if (session->state < SESSION_LOGIN)
            session_refuse(session, "28000", reason, NULL);
    }
}

void session_host_tick(struct session_host *host)
{
    int64_t now_ms = clock_boot_ms();
    struct proxy_session *session;
    verify_certificates(host);
    session_scheduler_tick(&host->scheduler);
    TAILQ_FOREACH (session, &host->sessions, entry) {
        if (session->working && now_ms - session->login_us / 1000 >= LIMIT_PROXY_CONNECT_MS)
            login_probe_request(session->upstream->login_probe);
        if (session->watched)
            session_check_watched(session);
        if (session->state == SESSION_ENDING && now_ms >= session->end_at_ms)
            session_end_backend(session);
    }
}

void session_end_all(struct session_host *host, const char *reason)
{
    struct proxy_session *session, *next;
    for (session = TAILQ_FIRST(&host->sessions); session != NULL; session = next) {
        next = TAILQ_NEXT(session, entry);
        session_end_for(session, reason);
        if (session->state < SESSION_LOGIN)
            session_refuse(session, "57P01", reason, NULL);
    }
}
