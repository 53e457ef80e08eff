/* The sessions of a company's console: each has a directory with a key and a certificate, and a person.
 *
 *   OPENED --code--> IN --logged out, the login has ended, silent for long--> (a worker ends it)
 *
 * All tabs of a browser share one cookie. Each tab that logs in has its own session until the issuer answers; then
 * this session replaces the browser's earlier one.
 *
 * Workers do what takes time: calls to the login port and the issuer, and ending a person's calls. A session stays
 * in the table while a worker uses it. */
#ifndef LAPSE_CLIENT_CONSOLE_SESSIONS_H
#define LAPSE_CLIENT_CONSOLE_SESSIONS_H

#include "base/limits.h"
#include "client/console/entry.h"
#include "client/console/exchange.h"
#include "client/console/person.h"
#include "client/cli/login/login.h"
#include "base/worker_pool.h"

#define SESSION_COOKIE "__Host-lapse"

struct session {
    TAILQ_ENTRY(session) entry;
    struct sessions *sessions;
    char id[ENTRY_SECRET_SIZE]; /* the browser's cookie */
    char directory[LOGIN_PATH_SIZE - 32];
    struct login_attempt *attempt; /* in state OPENED; NULL until the issuer's address is known */
    struct person *person;         /* IN */
    char subject[LIMIT_PRINCIPAL + 1];
    int64_t used_ms;         /* CLOCK_BOOTTIME */
    int64_t renew_s, ends_s; /* wall clock: when to renew the certificate, and when the login ends */
    int64_t attempted_s;     /* Unix time of the last attempt to renew; 0 before the first. */
    int64_t replaced_s;      /* wall clock: when the same person logged in again in this browser; 0: not */
    bool busy;               /* a worker uses it */
    bool over;               /* it is to be ended */
};

struct sessions {
    char directory[ENTRY_PATH_SIZE];
    struct worker_pool *pool;
    pthread_mutex_t *gate;     /* the console's; guards the table */
    TAILQ_HEAD(, session) all; /* the table */
    _Atomic uint32_t n;        /* includes sessions that are being ended */
};

/* A worker's task for a session. */
struct session_task {
    struct worker_job job;
    struct session *session;
    struct exchange *exchange; /* waits for the result, or NULL */
    char *code;                /* from the issuer, or NULL */
};

/* Creates `directory`, or empties it. */
void sessions_init(struct sessions *sessions, const char *directory, pthread_mutex_t *gate);
/* Ends all sessions. Call without the gate. */
void sessions_destroy(struct sessions *sessions);
/* Call regularly, without the gate: renews certificates, and ends expired sessions. */
void sessions_keep(struct sessions *sessions);

/* Updates when to renew the certificate, and when the login ends. */
void session_read_times(struct session *session);
/* The gate guards the table and the sessions' members. */
void sessions_lock(struct sessions *sessions);
void sessions_unlock(struct sessions *sessions);

/* ---- With the gate held */

/* Adds a session in state OPENED. Its directory doesn't exist yet. `id`: the browser's cookie. */
struct session *session_new(struct sessions *sessions, const char *id);
/* The browser's cookie, or NULL. */
const char *session_cookie(const struct exchange *exchange);
/* Whether it belongs to this browser, and has not ended. */
bool session_has_id(const struct session *session, const char *id);
/* Finds the session in state IN by the cookie; NULL: none. */
struct session *session_find(struct sessions *sessions, const struct exchange *exchange);
/* Finds this browser's login with this `state`, which waits for the issuer; NULL: none. */
struct session *session_find_attempt(struct sessions *sessions, const struct exchange *exchange, const char *state);
/* The login is complete: the session becomes the browser's, with a new cookie. The browser's other logins get the new
 * cookie, too. An earlier session is replaced. */
void session_enter(struct session *session);
/* Gives a task to a worker. `exchange` (or NULL) waits for its answer; without a free worker it gets an error. Copies
 * `code`, or NULL. `run` frees the task. */
bool session_submit(struct session *session, void (*run)(struct worker_job *job), struct exchange *exchange,
                    const char *code);
void session_task_free(struct session_task *task);
/* Removes the session from the table, and has a worker end it. */
void session_retire(struct session *session);

#endif
