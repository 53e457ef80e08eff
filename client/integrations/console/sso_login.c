#include "client/integrations/console/sso_login.h"

#include <jansson.h>
#include <openssl/crypto.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/integrations/console/internal.h"
#include "client/integrations/console/limits.h"
#include "client/integrations/console/sessions.h"
#include "client/cli/login/login_call.h"

struct sso {
    struct console *console;
    char redirect_uri[CONSOLE_HOST_SIZE + 16];
    struct console_sessions sessions;
    json_t *nodes; /* The other nodes' login ports, for new sessions. The mutex `gate` protects this member. */
};

/* Sets the session cookie in the response that has already been created for this request. */
static void set_cookie(struct console_exchange *exchange, const char *id)
{
    char cookie[ENTRY_SECRET_SIZE + 96];
    (void)snprintf(cookie, sizeof cookie, SESSION_COOKIE "=%s; Path=/; Secure; HttpOnly; SameSite=Strict", id);
    exchange_add_header(exchange, MHD_HTTP_HEADER_SET_COOKIE, cookie);
    OPENSSL_cleanse(cookie, sizeof cookie);
}

void sso_set_initial_cookie(struct console_exchange *exchange)
{
    const char *site = exchange_header(exchange, "Sec-Fetch-Site");
    char id[ENTRY_SECRET_SIZE];
    if (site == NULL || strcmp(site, "same-origin") != 0 || session_cookie(exchange) != NULL)
        return;
    entry_generate_secret(id);
    set_cookie(exchange, id);
}

/* --- Logging in --------------------------------------------------------------------------------------------------- */

/* Finishes a step of a login, and unlocks `gate`. It takes ownership of the response `body`, which is NULL if the step
 * has failed. Until the login is complete it keeps the browser's existing cookie, because another tab may already have
 * received a newer one. */
static void finish_login_step(struct session_task *task, json_t *body, const struct lapse_error *error)
{
    struct console_session *session = task->session;
    struct console_exchange *exchange = task->exchange;
    if (body != NULL) {
        exchange_respond_json(exchange, body);
        if (session->user != NULL || session_cookie(exchange) == NULL)
            set_cookie(exchange, session->id);
        json_decref(body);
    } else {
        exchange_fail(exchange, error->code, error->message);
        session_retire(session);
    }
    session_task_finish(task);
}

static void run_open(struct worker_job *job)
{
    struct session_task *task = CONTAINER_OF(job, struct session_task, job);
    struct console_session *session = task->session;
    struct sso *sso = CONTAINER_OF(session->sessions, struct sso, sessions);
    const struct console_sso_config *settings = &sso->console->options->sso;
    sessions_lock(session->sessions);
    json_t *nodes = json_deep_copy(sso->nodes);
    sessions_unlock(session->sessions);
    const struct login_options options = {.address = settings->login,
                                          .nodes = nodes,
                                          .ca_file = settings->ca_file,
                                          .issuer = settings->issuer,
                                          .directory = session->directory};
    struct login_attempt *attempt = NULL;
    struct lapse_error error;
    lapse_result result = login_open(&options, sso->redirect_uri, &attempt, &error);
    json_decref(nodes);
    sessions_lock(session->sessions);
    if (lapse_is_ok(result)) {
        json_decref(sso->nodes);
        sso->nodes = login_copy_nodes(attempt);
    }
    session->attempt = attempt;
    finish_login_step(task, lapse_is_ok(result) ? json_pack("{s:s}", "url", login_url(attempt)) : NULL, &error);
}

/* Terminates the oldest unfinished login, so that a client that starts many logins cannot lock out other users. If `id`
 * is not NULL, only that browser's logins are considered. */
static bool evict_oldest_login(struct sso *sso, const char *id)
{
    struct console_session *session;
    TAILQ_FOREACH (session, &sso->sessions.all, entry)
        if (session->user == NULL && !session->busy && !session->over && (id == NULL || session_has_id(session, id))) {
            session_retire(session);
            return true;
        }
    return false;
}

static bool reserve_login_slot(struct sso *sso, const char *id)
{
    const struct console_session *session;
    uint32_t begun = 0;
    TAILQ_FOREACH (session, &sso->sessions.all, entry)
        begun += session->user == NULL && session_has_id(session, id);
    if (begun >= LIMIT_CONSOLE_ATTEMPTS)
        return evict_oldest_login(sso, id);
    return atomic_load(&sso->sessions.n) < LIMIT_CONSOLE_SESSIONS || evict_oldest_login(sso, NULL);
}

/* An existing session stays valid until the new login is complete. */
void sso_serve_login(struct sso *sso, struct console_exchange *exchange)
{
    const char *known = session_cookie(exchange);
    char id[ENTRY_SECRET_SIZE];
    entry_generate_secret(id);
    if (known != NULL)
        memcpy(id, known, sizeof id);
    if (!reserve_login_slot(sso, id)) {
        exchange_fail(exchange, LAPSE_RESOURCE_EXHAUSTED, "too many logins are in progress; retry later");
        return;
    }
    struct console_session *session = session_new(&sso->sessions, id);
    if (!session_submit(session, run_open, exchange, NULL))
        session_retire(session);
}

static lapse_result complete_login(const struct session_task *task, struct user_client **user, struct login_done *done,
                                   struct lapse_error *error)
{
    struct console_session *session = task->session;
    char certificate[LOGIN_PATH_SIZE], key[LOGIN_PATH_SIZE], ca_file[LOGIN_PATH_SIZE], members[LOGIN_PATH_SIZE];
    lapse_result result = login_finish(session->attempt, task->code, done, error);
    if (!lapse_is_ok(result))
        return result;
    const struct console_credentials credentials = {
        .endpoints = done->endpoints,
        .certificate = login_file(session->directory, "certificate.pem", certificate),
        .key = login_file(session->directory, "key.pem", key),
        .ca_file = login_file(session->directory, "authorities.pem", ca_file),
        .membership_file = login_file(session->directory, LOGIN_MEMBERS_FILE, members),
        .kind = CONSOLE_SESSION};
    memcpy(session->key, done->key, sizeof session->key);
    return user_client_new(&credentials, user, error);
}

static void run_enter(struct worker_job *job)
{
    struct session_task *task = CONTAINER_OF(job, struct session_task, job);
    struct console_session *session = task->session;
    struct user_client *user = NULL;
    struct login_done done;
    struct lapse_error error;
    lapse_result result = complete_login(task, &user, &done, &error);
    sessions_lock(session->sessions);
    if (lapse_is_ok(result)) {
        login_close(session->attempt);
        session->attempt = NULL;
        session->user = user;
        (void)snprintf(session->subject, sizeof session->subject, "%s", done.subject);
        session_read_times(session);
        session->used_ms = clock_boot_ms();
        session_complete_login(session);
        log_info("a user logged in", LOG_STR("subject", done.subject));
    }
    finish_login_step(task, lapse_is_ok(result) ? json_object() : NULL, &error);
}

void sso_serve_session(struct sso *sso, struct console_exchange *exchange, const char *code, const char *state)
{
    struct console_session *session =
        code == NULL || state == NULL ? NULL : session_find_attempt(&sso->sessions, exchange, state);
    if (session == NULL) {
        exchange_fail(exchange, LAPSE_UNAUTHENTICATED,
                      "this login attempt has expired or was not started in this browser; log in again");
        return;
    }
    (void)session_submit(session, run_enter, exchange, code);
}

struct user_client *sso_find(struct sso *sso, const struct console_exchange *exchange)
{
    struct console_session *session = session_find(&sso->sessions, exchange);
    if (session == NULL)
        return NULL;
    session->used_ms = clock_boot_ms();
    return session->user;
}

const char *sso_subject(struct sso *sso, const struct console_exchange *exchange)
{
    const struct console_session *session = session_find(&sso->sessions, exchange);
    return session == NULL ? NULL : session->subject;
}

void sso_record_password_request(struct sso *sso, const struct console_exchange *exchange)
{
    session_find(&sso->sessions, exchange)->may_have_password = true;
}

void sso_serve_logout(struct sso *sso, struct console_exchange *exchange)
{
    struct console_session *session = session_find(&sso->sessions, exchange);
    entry_generate_secret(session->id);
    logout_start(session, exchange);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

/* Returns the nodes' login ports, so that the first login succeeds even if the configured node has failed by then. */
static json_t *discover_nodes(const struct console_sso_config *settings)
{
    struct login_endpoint port = {.address = settings->login, .ca_file = settings->ca_file};
    struct lapse_error error;
    json_t *description = NULL;
    if (!lapse_is_ok(login_describe(&port, &description, &error)))
        log_warn("cannot reach a login port at startup", LOG_STR("error", error.message));
    json_decref(description);
    return port.nodes;
}

struct sso *sso_new(struct console *console)
{
    const struct console_options *options = console->options;
    char directory[ENTRY_PATH_SIZE];
    struct sso *sso = mem_calloc(1, sizeof *sso);
    sso->console = console;
    sso->nodes = discover_nodes(&options->sso);
    (void)snprintf(sso->redirect_uri, sizeof sso->redirect_uri, "%s/", options->sso.url);
    (void)snprintf(directory, sizeof directory, "%s/sessions", options->directory);
    sessions_init(&sso->sessions, directory, &console->gate);
    return sso;
}

void sso_free(struct sso *sso)
{
    if (sso == NULL)
        return;
    sessions_destroy(&sso->sessions);
    json_decref(sso->nodes);
    free(sso);
}

void sso_maintain(struct sso *sso)
{
    sessions_maintain(&sso->sessions);
}
