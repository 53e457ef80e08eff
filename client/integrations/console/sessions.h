/* The sessions of a shared console. Each has a user, and a directory with a key and a certificate.
 *
 *   OPENED --code--> IN --logout, expiry of the login, or idle timeout--> (a worker terminates it)
 *
 * All tabs of a browser share one cookie. Each tab that logs in has its own session. When the issuer responds, that
 * session replaces the browser's earlier one.
 *
 * Workers run the slow operations: calls to the login port and the issuer, and the cancellation of a user's calls.
 *
 * A session's lifetime has one rule: a pointer to it is valid while its thread holds `gate`, or runs the session's task
 * or logout. No function that is called with `gate` held removes or frees a session. Only the session's last task does,
 * and it must acquire `gate` first. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_SESSIONS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_SESSIONS_H

#include "base/limits.h"
#include "client/integrations/console/entry.h"
#include "client/integrations/console/exchange.h"
#include "client/integrations/console/logout.h"
#include "client/integrations/console/user_client.h"
#include "client/cli/login/login.h"
#include "base/worker_pool.h"
#include "net/pki/login_certificate.h"

#define SESSION_COOKIE "__Host-lapse"

struct console_session {
    TAILQ_ENTRY(console_session) entry;
    struct console_sessions *sessions;
    char id[ENTRY_SECRET_SIZE]; /* The browser's cookie. */
    char directory[LOGIN_PATH_SIZE - 32];
    /* The login in progress. It is set in state OPENED, once the issuer's URL is known, and is NULL otherwise. */
    struct login_attempt *attempt;
    struct user_client *user; /* The logged-in user; set in state IN. */
    char subject[LIMIT_PRINCIPAL + 1];
    uint8_t key[LOGIN_KEY_BYTES];      /* SHA-256 of the login's public key; set in state IN. */
    int64_t used_ms;                   /* CLOCK_BOOTTIME of the last use. */
    int64_t renew_s, ends_s;           /* Unix times of the next certificate renewal, and of the login's expiry. */
    int64_t attempted_s;               /* Unix time of the last attempt to renew; 0 before the first. */
    int64_t replaced_s;                /* Unix time at which the same user logged in again in this browser, or 0. */
    int64_t logout_ms;                 /* CLOCK_BOOTTIME at which the last attempt to log out started. */
    int64_t user_logout_ms;            /* CLOCK_BOOTTIME at which the user requested the logout, or 0. */
    bool may_have_password;            /* The browser has requested a database password with this login. */
    bool busy;                         /* The session has a task. Only sessions.c writes this member. */
    bool over;                         /* The session must be terminated. */
    _Atomic(enum logout_state) logout; /* A thread of liblapse writes this member without holding `gate`. */
};

struct console_sessions {
    char directory[ENTRY_PATH_SIZE];
    struct worker_pool *pool;
    pthread_mutex_t *gate;             /* The console's mutex, which protects the table. */
    TAILQ_HEAD(, console_session) all; /* All sessions of the console. */
    _Atomic uint32_t n;                /* Number of sessions, including those that are being terminated. */
};

/* A worker's task for a session. */
struct session_task {
    struct worker_job job;
    struct console_session *session;
    struct console_exchange *exchange; /* The exchange that waits for the result, or NULL. */
    char *code;                        /* The issuer's authorization code, or NULL. */
};

/* Initializes the table, and creates or empties `directory`. */
void sessions_init(struct console_sessions *sessions, const char *directory, pthread_mutex_t *gate);
/* Terminates all sessions. Call it without holding `gate`. */
void sessions_destroy(struct console_sessions *sessions);
/* Renews certificates and terminates expired sessions. Call it periodically, without holding `gate`. */
void sessions_maintain(struct console_sessions *sessions);

/* Updates `renew_s` and `ends_s` from the certificate file. */
void session_read_times(struct console_session *session);
/* These lock and unlock `gate`, which protects the table and the members of all sessions. */
void sessions_lock(struct console_sessions *sessions);
void sessions_unlock(struct console_sessions *sessions);

/* --- Functions that require `gate` to be held --------------------------------------------------------------------- */

/* Adds a session in state OPENED, without creating its directory. `id` is the browser's cookie. */
struct console_session *session_new(struct console_sessions *sessions, const char *id);
/* Returns the request's cookie, or NULL if it is missing or malformed. */
const char *session_cookie(const struct console_exchange *exchange);
/* Returns whether the session has this cookie and is not being terminated. */
bool session_has_id(const struct console_session *session, const char *id);
/* Returns the session in state IN with the request's cookie, or NULL. */
struct console_session *session_find(struct console_sessions *sessions, const struct console_exchange *exchange);
/* Returns this browser's session that waits for the issuer's response with this `state`, or NULL. */
struct console_session *session_find_attempt(struct console_sessions *sessions, const struct console_exchange *exchange,
                                             const char *state);
/* Completes a login. The session replaces the browser's earlier session, and gets a new cookie, which the browser's
 * other unfinished logins share. */
void session_complete_login(struct console_session *session);
/* Submits a task for a session that has none. `exchange` (may be NULL) is suspended until the task finishes. If the
 * workers' queue is full, it gets an error and the function returns false. `code` (may be NULL) is copied. `run` must
 * call session_task_finish. */
bool session_submit(struct console_session *session, void (*run)(struct worker_job *job),
                    struct console_exchange *exchange, const char *code);
/* Unlocks `gate`, resumes the task's exchange, and frees the task. The caller must not use the session afterwards. */
void session_task_finish(struct session_task *task);
/* Hides the session from all lookups. A worker frees it after its task and its logout have finished. */
void session_retire(struct console_session *session);

#endif
