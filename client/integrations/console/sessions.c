#include "client/integrations/console/sessions.h"

#include <dirent.h>
#include <openssl/crypto.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/point/limits.h"

#define WORKERS 16
/* The time allowed for logging in at the issuer and returning to the console. */
#define OPENED_MS (10LL * 60 * 1000)
#define IDLE_TIMEOUT_MS (12LL * 3600 * 1000)
#define RENEW_RETRY_S 30
/* After the same user logs in again, the previous session stays valid for this time, so that pending requests of other
 * tabs succeed. */
#define REPLACED_S 60

void sessions_lock(struct console_sessions *sessions)
{
    CHECK(pthread_mutex_lock(sessions->gate) == 0);
}

void sessions_unlock(struct console_sessions *sessions)
{
    CHECK(pthread_mutex_unlock(sessions->gate) == 0);
}

/* --- Files -------------------------------------------------------------------------------------------------------- */

/* Removes a directory that contains no subdirectories. */
static void remove_files(const char *path)
{
    DIR *directory = opendir(path);
    struct dirent *file;
    while (directory != NULL && (file = readdir(directory)) != NULL)
        (void)unlinkat(dirfd(directory), file->d_name, 0);
    if (directory != NULL)
        (void)closedir(directory);
    (void)rmdir(path);
}

static void remove_sessions(const char *path)
{
    char session[LOGIN_PATH_SIZE + 256];
    DIR *directory = opendir(path);
    struct dirent *entry;
    while (directory != NULL && (entry = readdir(directory)) != NULL)
        if (entry->d_name[0] != '.') {
            (void)snprintf(session, sizeof session, "%s/%s", path, entry->d_name);
            remove_files(session);
        }
    if (directory != NULL)
        (void)closedir(directory);
}

/* --- One session -------------------------------------------------------------------------------------------------- */

/* The directory's name must not reveal the cookie. */
struct console_session *session_new(struct console_sessions *sessions, const char *id)
{
    struct console_session *session = mem_calloc(1, sizeof *session);
    char name[ENTRY_SECRET_SIZE];
    entry_generate_secret(name);
    (void)snprintf(session->id, sizeof session->id, "%s", id);
    session->sessions = sessions;
    session->used_ms = clock_boot_ms();
    (void)snprintf(session->directory, sizeof session->directory, "%s/%.16s", sessions->directory, name);
    atomic_fetch_add(&sessions->n, 1);
    TAILQ_INSERT_TAIL(&sessions->all, session, entry);
    return session;
}

/* Cancels the user's calls, and removes the session's files. Call it without holding `gate`. */
static void session_free(struct console_session *session)
{
    struct console_sessions *sessions = session->sessions;
    user_client_end(session->user); /* This also cancels a running attempt to log out. */
    if (atomic_load(&session->logout) == LOGOUT_DUE)
        log_warn("a logout is no longer retried: the database passwords of the login may be valid until it expires",
                 LOG_STR("subject", session->subject));
    user_client_unref(session->user);
    login_close(session->attempt);
    remove_files(session->directory);
    OPENSSL_cleanse(session, sizeof *session);
    free(session);
    atomic_fetch_sub(&sessions->n, 1);
}

const char *session_cookie(const struct console_exchange *exchange)
{
    const char *id = MHD_lookup_connection_value(exchange->connection, MHD_COOKIE_KIND, SESSION_COOKIE);
    bool is_well_formed =
        id != NULL && strspn(id, "0123456789abcdef") == ENTRY_SECRET_SIZE - 1 && id[ENTRY_SECRET_SIZE - 1] == '\0';
    return is_well_formed ? id : NULL;
}

bool session_has_id(const struct console_session *session, const char *id)
{
    return !session->over && CRYPTO_memcmp(session->id, id, ENTRY_SECRET_SIZE - 1) == 0;
}

struct console_session *session_find(struct console_sessions *sessions, const struct console_exchange *exchange)
{
    const char *id = session_cookie(exchange);
    struct console_session *session;
    if (id != NULL)
        TAILQ_FOREACH (session, &sessions->all, entry)
            if (session->user != NULL && session_has_id(session, id))
                return session;
    return NULL;
}

struct console_session *session_find_attempt(struct console_sessions *sessions, const struct console_exchange *exchange,
                                             const char *state)
{
    const char *id = session_cookie(exchange);
    struct console_session *session;
    if (id != NULL)
        TAILQ_FOREACH (session, &sessions->all, entry)
            if (session->attempt != NULL && !session->busy && session_has_id(session, id) &&
                login_has_state(session->attempt, state))
                return session;
    return NULL;
}

/* Replaces the browser's earlier session. It is terminated immediately if it belongs to another user. A login that may
 * have a password is terminated at the cluster, because the new session may be another user's. */
static void replace_session(struct console_session *before, const struct console_session *now)
{
    entry_generate_secret(before->id);
    if (before->may_have_password)
        logout_start(before, NULL);
    else if (strcmp(before->subject, now->subject) == 0)
        before->replaced_s = clock_wall_ms() / 1000;
    else
        session_retire(before);
}

void session_complete_login(struct console_session *session)
{
    char id[ENTRY_SECRET_SIZE], fresh[ENTRY_SECRET_SIZE];
    struct console_session *other;
    memcpy(id, session->id, sizeof id);
    entry_generate_secret(fresh);
    TAILQ_FOREACH (other, &session->sessions->all, entry) {
        if (!session_has_id(other, id))
            continue;
        if (other != session && other->user != NULL)
            replace_session(other, session);
        else
            memcpy(other->id, fresh, sizeof fresh);
    }
    OPENSSL_cleanse(fresh, sizeof fresh);
}

/* The certificate is renewed after half of its validity, as in `lapse` (client/cli/login/login.h). */
void session_read_times(struct console_session *session)
{
    int64_t login_ends_s;
    struct validity validity = user_client_validity(session->user, &login_ends_s);
    if (login_ends_s == 0)
        return;
    session->ends_s = login_ends_s;
    session->renew_s = validity.from_s + (validity.until_s - validity.from_s) / 2;
}

/* --- Workers ------------------------------------------------------------------------------------------------------ */

static void free_task(struct session_task *task)
{
    if (task->exchange != NULL)
        exchange_resume(task->exchange);
    free(task->code);
    free(task);
}

bool session_submit(struct console_session *session, void (*run)(struct worker_job *job),
                    struct console_exchange *exchange, const char *code)
{
    CHECK(!session->busy);
    struct session_task *task = mem_calloc(1, sizeof *task);
    *task = (struct session_task){{.run = run}, session, exchange, code == NULL ? NULL : mem_strdup(code)};
    /* A session has no subject until its login is complete. Logins thus have one share, and cannot delay renewals. */
    task->job.owner = fair_queue_owner(slice_str(session->subject));
    if (exchange != NULL)
        exchange_wait(exchange);
    session->busy = worker_pool_submit(session->sessions->pool, &task->job);
    if (!session->busy && exchange != NULL)
        exchange_fail(exchange, LAPSE_UNAVAILABLE, "too many logins are in progress; retry later");
    if (!session->busy)
        free_task(task);
    return session->busy;
}

void session_task_finish(struct session_task *task)
{
    struct console_session *session = task->session;
    session->busy = false;
    if (session->over)
        session_retire(session);
    sessions_unlock(session->sessions);
    free_task(task);
}

static void run_end(struct worker_job *job)
{
    struct session_task *task = CONTAINER_OF(job, struct session_task, job);
    struct console_sessions *sessions = task->session->sessions;
    sessions_lock(sessions);
    TAILQ_REMOVE(&sessions->all, task->session, entry);
    sessions_unlock(sessions);
    session_free(task->session);
    free_task(task);
}

static bool is_in_use(const struct console_session *session)
{
    return session->busy || atomic_load(&session->logout) == LOGOUT_RUNNING;
}

/* If the workers' queue is full, sessions_maintain retries. */
void session_retire(struct console_session *session)
{
    session->over = true;
    if (!is_in_use(session))
        (void)session_submit(session, run_end, NULL, NULL);
}

/* --- Renewal and expiry ------------------------------------------------------------------------------------------- */

static void run_renew(struct worker_job *job)
{
    struct session_task *task = CONTAINER_OF(job, struct session_task, job);
    struct console_session *session = task->session;
    lapse_result saved = login_keep(session->directory, NULL);
    sessions_lock(session->sessions);
    session->attempted_s = clock_wall_ms() / 1000;
    session_read_times(session);
    if (saved.code == LAPSE_UNAUTHENTICATED)
        session_retire(session);
    else if (session->renew_s <=
             clock_wall_ms() / 1000) /* The renewal failed, for example because the issuer does not respond. */
        session->renew_s = clock_wall_ms() / 1000 + RENEW_RETRY_S;
    session_task_finish(task);
}

static bool is_expired(const struct console_session *session)
{
    int64_t idle_ms = clock_boot_ms() - session->used_ms;
    if (session->user == NULL)
        return idle_ms > OPENED_MS;
    int64_t ends_s = session->replaced_s == 0 ? session->ends_s : session->replaced_s + REPLACED_S;
    return idle_ms > IDLE_TIMEOUT_MS || ends_s <= clock_wall_ms() / 1000;
}

static bool is_renewal_due(const struct console_session *session)
{
    const int64_t now_s = clock_wall_ms() / 1000;
    return session->renew_s <= now_s ||
           (session->attempted_s + RENEW_RETRY_S <= now_s && login_is_signer_removed(session->directory));
}

void sessions_maintain(struct console_sessions *sessions)
{
    struct console_session *session;
    sessions_lock(sessions);
    TAILQ_FOREACH (session, &sessions->all, entry) {
        if (is_in_use(session)) {
            continue;
        } else if (session->over || is_expired(session) || atomic_load(&session->logout) == LOGOUT_DONE) {
            session_retire(session);
        } else if (session->user != NULL && session->replaced_s == 0 && is_renewal_due(session)) {
            (void)session_submit(session, run_renew, NULL, NULL);
        } else if (logout_is_due(session)) {
            logout_start(session, NULL);
        }
    }
    sessions_unlock(sessions);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

void sessions_init(struct console_sessions *sessions, const char *directory, pthread_mutex_t *gate)
{
    TAILQ_INIT(&sessions->all);
    sessions->gate = gate;
    (void)snprintf(sessions->directory, sizeof sessions->directory, "%s", directory);
    (void)mkdir(directory, 0700);
    remove_sessions(directory);
    sessions->pool = worker_pool_new(WORKERS, LIMIT_AGENT_WAITING);
}

void sessions_destroy(struct console_sessions *sessions)
{
    struct console_session *session;
    worker_pool_end(sessions->pool);
    worker_pool_free(sessions->pool);
    while ((session = TAILQ_FIRST(&sessions->all)) != NULL) {
        TAILQ_REMOVE(&sessions->all, session, entry);
        session_free(session);
    }
    (void)rmdir(sessions->directory);
}
