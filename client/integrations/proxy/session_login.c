/* Checks access and chooses the role. A worker then logs in to the server. */
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/random.h"
#include "client/limits.h"
#include "client/integrations/proxy/session_internal.h"
#include "proto/grant/reasons.h"

#define USE_TIMEOUT_MS 5000u

/* --- LOGIN -------------------------------------------------------------------------------------------------------- */

static void write_query(const struct proxy_session *session, const char *action, struct lapse_guard_query *query)
{
    const struct stream_peer *peer = &session->peer;
    *query = (struct lapse_guard_query){
        .resource = session->database->resource, .action = action, .address = session->address};
    if (peer->principal[0] != '\0') {
        query->subject = query->spiffe_id = peer->principal;
        query->certificate_sha256 = (struct lapse_bytes){peer->certificate_sha256, sizeof peer->certificate_sha256};
        query->key_sha256 = (struct lapse_bytes){peer->key_sha256, sizeof peer->key_sha256};
        query->login_signer = peer->login_signer;
    }
    if (session->has_token)
        query->token_sha256 = (struct lapse_bytes){session->token_sha256, sizeof session->token_sha256};
}

/* Begins the guard session before the login, so that no revocation in between is missed. A grant that counts uses
 * spends one for each connection. */
static lapse_result begin_access(struct proxy_session *session)
{
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    struct lapse_guard_query query;
    struct lapse_guard *guard = session->host->point->guard;
    bool counted = !session->decision.permit;
    lapse_result result = lapse_ok();
    write_query(session, session->role->action, &query);
    if (counted)
        result = lapse_guard_use(guard, &query, USE_TIMEOUT_MS, &session->decision, &session->fault);
    if (!lapse_is_ok(result) || !session->decision.permit)
        return result;
    (void)snprintf(description, sizeof description, "postgresql %s as %.*s from %s, session %s",
                   session->database->name, LIMIT_DATABASE_NAME, session->role->name, session->peer.address,
                   session->id);
    if (*session->requester != '\0')
        cstr_append(description, sizeof description, ", using a token that %s may hold", session->requester);
    const struct lapse_guard_session_options options = {
        .query = query, .grant = counted ? session->decision.grant : NULL, .description = description, .data = session};
    return lapse_guard_session_begin(guard, &options, &session->decision, &session->access, &session->fault);
}

static lapse_result log_in(struct proxy_session *session)
{
    /* PostgreSQL accepts 63 bytes of ASCII. The name must end with the session's ID, by which the watchdog finds it. */
    char application[64];
    const char *client = session->application;
    struct lapse_guard_query query;
    (void)snprintf(application, sizeof application, "lapse:%s:%.13s%s%s", session->decision.grant, client,
                   *client == '\0' ? "" : ":", session->id);
    for (char *at = application; *at != '\0'; at++)
        if (*at < ' ' || *at > '~')
            *at = '?';
    const struct server_login login = {.role = session->role->name,
                                       .application = application,
                                       .user = *session->requester == '\0' ? session->subject : session->requester,
                                       .startup_settings = session->startup_settings,
                                       .for_people = true,
                                       .abort_ms = &session->abort_ms};
    lapse_result result = shared_role_log_in(session->database, &login, INT64_MAX, &session->connection,
                                             &session->on_server, &session->fault);
    if (!lapse_is_ok(result))
        return result;
    backend_file_add(session->host->backend_file, PQbackendPID(session->connection), session->on_server.log_id);
    if (!session->on_server.accepts_passwords)
        return result;
    write_query(session, session->role->action, &query);
    result = open_roles_add(session->upstream->open_roles, session->host->point->guard, &query, session->decision.grant,
                            session->role->name, &session->fault);
    if (!lapse_is_ok(result)) {
        PQfinish(session->connection);
        session->connection = NULL;
    }
    return result;
}

/* Runs on a worker. */
static void run_login(struct worker_job *job)
{
    struct proxy_session *session = CONTAINER_OF(job, struct proxy_session, job);
    /* Denials are counted when they are sent to the client. */
    int64_t began_us = clock_boot_us();
    lapse_result result = begin_access(session);
    session->deciding_us += clock_boot_us() - began_us;
    if (!lapse_is_ok(result) || session->access != NULL)
        (void)counters_count(&session->host->point->counters, lapse_is_ok(result) ? "ALLOWS" : "CLUSTER_TIMEOUT",
                             session->deciding_us, clock_boot_us());
    if (lapse_is_ok(result) && session->access != NULL)
        result = log_in(session);
    session->failed = !lapse_is_ok(result);
    CHECK(pthread_mutex_lock(&session->host->lock) == 0);
    session->notifications.logged_in = true;
    session_notify_and_unlock(session);
}

static void deny_session(struct proxy_session *session)
{
    /* The proxy does not request a password from a client with a certificate. */
    static const char token_advice[] = "\nTo use a token instead of your certificate, connect with sslcert=none.";
    char message[LIMIT_RESOURCE + 200], hint[REASON_MESSAGE_SIZE + sizeof token_advice];
    const char *verdict = session->decision.verdict;
    (void)snprintf(message, sizeof message, "no access to %s: %s (%s)", session->database->resource,
                   reason_text(verdict), verdict);
    (void)reason_advice(
        verdict, &(struct reason_case){session->database->resource, session->role->action, session->decision.grant},
        hint);
    if (session->peer.principal[0] != '\0' && strcmp(verdict, "NO_GRANT") == 0)
        cstr_append(hint, sizeof hint, "%s", token_advice);
    if (counters_count(&session->host->point->counters, verdict, session->deciding_us, clock_boot_us()))
        log_info("denied", LOG_STR("subject", session->peer.principal),
                 LOG_STR("resource", session->database->resource), LOG_STR("action", session->role->action),
                 LOG_STR("reason", verdict), LOG_STR("address", session->peer.address));
    session_refuse(session, "28000", message, hint);
}

static void refuse_failed_login(struct proxy_session *session)
{
    if (session->end_reason[0] != '\0') {
        session_send_termination_error(session);
        session->state = SESSION_FINISHED;
        if (session->client != NULL)
            stream_close(session->client, NULL);
        return;
    }
    log_warn("cannot log in to the database server", LOG_STR("database", session->database->name),
             LOG_STR("role", session->role->name), LOG_STR("error", session->fault.message));
    login_probe_request(session->upstream->login_probe);
    session_refuse(session, "08001", session->fault.message,
                   "The proxy's operator can diagnose this with: lapse proxy --check");
}

void session_on_logged_in(struct proxy_session *session)
{
    session->working = false;
    /* Set the grant only if the guard has not moved the session to another grant in the meantime. */
    if (session->grant[0] == '\0')
        (void)snprintf(session->grant, sizeof session->grant, "%s", session->decision.grant);
    if (session->failed)
        refuse_failed_login(session);
    /* The client waits until the watchdog has found the session on the server. After a failure, the watchdog terminates
     * the backend instead. */
    if (session->connection != NULL) {
        struct watchdog_command take = {
            .kind = WATCHDOG_TRACK, .pid = PQbackendPID(session->connection), .session = session};
        memcpy(take.id, session->id, sizeof take.id);
        session->backend = take.pid;
        session->watched = true;
        /* The guard may have renewed its lease since the last tick. */
        session_host_renew_watchdog(session->host, session->upstream->watchdog);
        watchdog_send(session->upstream->watchdog, &take);
    } else if (session->failed) {
        session_release_access(session, "login to the database server failed", NULL);
    } else {
        deny_session(session);
    }
    session_free_if_unused(session);
}

/* --- STARTUP: the access check ------------------------------------------------------------------------------------ */

static const struct database_role *role_named(const struct proxy_database *database, const char *action)
{
    for (uint32_t i = 0; i < database->n_roles; i++)
        if (strcasecmp(database->roles[i].action, action) == 0)
            return &database->roles[i];
    return NULL;
}

static bool check_role(struct proxy_session *session, const struct database_role *role)
{
    struct lapse_guard_query query;
    session->role = role;
    write_query(session, role->action, &query);
    query.dry_run = true; /* This check does not count as a use of the grant, because the session that follows does. */
    (void)lapse_guard_check(session->host->point->guard, &query, &session->decision);
    return session->decision.permit || strcmp(session->decision.verdict, "USE_REQUIRED") == 0;
}

/* Chooses the action that the client names as its user. Otherwise chooses the first, and thus least privileged, action
 * that the subject may perform. */
static bool choose_role(struct proxy_session *session)
{
    const struct proxy_database *database = session->database;
    const struct database_role *named = role_named(database, session->user);
    if (named != NULL)
        return check_role(session, named);
    for (uint32_t i = 0; i < database->n_roles; i++)
        if (check_role(session, &database->roles[i]))
            return true;
    return check_role(session, &database->roles[0]);
}

/* Returns the number of admitted connections. Connections that are not admitted yet have a separate limit. Sets `own`
 * to the number of this person's connections to this database. */
static uint32_t count_connections(const struct proxy_session *session, uint32_t *own)
{
    uint32_t n = 0;
    const struct proxy_session *other;
    *own = 0;
    TAILQ_FOREACH (other, &session->host->sessions, entry)
        if (other->state >= SESSION_LOGIN && other->state < SESSION_FINISHED && other->lost[0] == '\0') {
            n++;
            /* A requester who uses a token for another subject does not consume that subject's quota. */
            *own += other->upstream == session->upstream && strcmp(other->subject, session->subject) == 0 &&
                    strcmp(other->requester, session->requester) == 0;
        }
    return n;
}

static bool has_capacity(struct proxy_session *session)
{
    char message[200];
    const struct proxy_config *config = &session->settings->config;
    uint32_t max = config->person_connections_max, own, all = count_connections(session, &own);
    if (session->host->draining || all >= config->connections_max) {
        session_refuse(session, "53300",
                       session->host->draining ? "the proxy is shutting down; please reconnect"
                                               : "the proxy has too many connections; retry later",
                       NULL);
        return false;
    }
    if (own < max)
        return true;
    (void)snprintf(message, sizeof message, "you have reached the limit of %u connection%s to %s", max,
                   max == 1 ? "" : "s", session->database->name);
    session_refuse(session, "53300", message,
                   "Close a connection, or ask the proxy's operator to raise person-connections-max.");
    return false;
}

/* A session adds a line with its startup settings, so it is admitted like a statement. */
static bool can_log_statements(struct proxy_session *session)
{
    char message[STATEMENT_REFUSAL_SIZE + 50];
    const char *user = *session->requester == '\0' ? session->subject : session->requester;
    if (session->upstream->log == NULL || statement_log_admit(session->upstream->log, user, &session->refusal))
        return true;
    (void)snprintf(message, sizeof message, "the proxy rejects new sessions, because %s", session->refusal.reason);
    session_refuse(session, session->refusal.sqlstate, message, STATEMENT_REFUSAL_HINT);
    return false;
}

/* Returns the workers for the session's role. Their queue has capacity for all connections even within one user's
 * share, which is half of it. */
static struct worker_pool *get_login_workers(const struct proxy_session *session)
{
    struct proxy_upstream *upstream = session->upstream;
    uint32_t i = 0;
    while (strcmp(upstream->registered->roles[i].name, session->role->name) != 0) {
        i++;
        CHECK(i < upstream->registered->n_roles); /* A reload adds no role. */
    }
    if (upstream->logins[i] == NULL)
        upstream->logins[i] = worker_pool_new(LIMIT_PROXY_LOGINS, 2 * LIMIT_PROXY_CONNECTIONS);
    return upstream->logins[i];
}

static void start_login(struct proxy_session *session)
{
    uint8_t id[8];
    struct lapse_guard_query query;
    (void)snprintf(session->subject, sizeof session->subject, "%s", session->decision.subject);
    write_query(session, session->role->action, &query);
    lapse_guard_requester(session->host->point->guard, &query, session->requester);
    if (!has_capacity(session) || !can_log_statements(session))
        return;
    random_bytes(id, sizeof id);
    slice_to_hex(slice_of(id, sizeof id), session->id);
    tls_stream_mark_known(session->client);
    session->state = SESSION_LOGIN;
    session->queue_owner =
        fair_queue_owner(slice_str(*session->requester == '\0' ? session->subject : session->requester));
    session->job = (struct worker_job){.run = run_login, .owner = session->queue_owner};
    session->working = true;
    session->login_us = clock_boot_us();
    CHECK(worker_pool_submit(get_login_workers(session), &session->job));
}

void session_cancel_login(struct proxy_session *session)
{
    if (worker_pool_cancel(get_login_workers(session), &session->job))
        session->working = false;
    else
        session_end_for(session, "disconnected");
}

static bool can_start_session(struct proxy_session *session)
{
    const char *problem = "";
    char message[LAPSE_ERROR_MESSAGE_SIZE + 100];
    if (watchdog_is_ready(session->upstream->watchdog, &problem))
        return true;
    (void)snprintf(message, sizeof message,
                   "the proxy rejects new sessions while it cannot terminate sessions on the database server: %s",
                   problem);
    session_refuse(session, "57P03", message, "The proxy's operator can diagnose this with: lapse proxy --check");
    return false;
}

void session_decide(struct proxy_session *session)
{
    if (!can_start_session(session))
        return;
    int64_t began_us = clock_boot_us();
    bool chosen = choose_role(session);
    session->deciding_us = clock_boot_us() - began_us;
    if (chosen)
        start_login(session);
    else
        deny_session(session);
}
