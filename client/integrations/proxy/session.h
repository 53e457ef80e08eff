/* One client connection, from its first byte until nothing of it remains on the server.
 *
 *   OPENING --> STARTUP --> (PASSWORD) --> LOGIN --> OPEN --> ENDING --> (LOGGING) --> FINISHED
 *   TLS         user and     a token       a worker   relay    the backend  unfinished    the final message
 *               database                   logs in             terminates   statements    to the client
 *
 * Before OPEN, the session may be refused at any step, with a reason for the user. From LOGIN on it is a guard session,
 * which is closed only when the watchdog has verified that nothing of it remains on the server. Everything runs on the
 * proxy's loop. The guard's callbacks (session_on_*) only queue a notification. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_SESSION_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_SESSION_H

#include <sys/queue.h>
#include <uv.h>

#include "base/async_notify.h"
#include "base/fair_queue.h"
#include "client/limits.h"
#include "client/point/point.h"
#include "client/integrations/proxy/backend_file.h"
#include "client/integrations/proxy/config.h"
#include "client/integrations/proxy/login_probe.h"
#include "client/integrations/proxy/open_roles.h"
#include "client/integrations/proxy/statement_log.h"
#include "client/integrations/proxy/watchdog.h"
#include "net/tls/tls.h"

struct proxy_scan;
struct proxy_session;
TAILQ_HEAD(session_list, proxy_session);

/* State that all sessions of one database share. It lasts for the lifetime of the proxy. */
struct proxy_upstream {
    struct watchdog *watchdog;
    struct statement_log *log; /* NULL if statements are not logged. */
    /* The workers for users' logins, by the role's index in the registered configuration; NULL until they are needed.
     * A user can stall the logins of a shared role, so the roles do not share workers. */
    struct worker_pool *logins[LIMIT_DATABASE_ROLES];
    const struct proxy_database *registered; /* The configuration with which the proxy started. */
    struct worker_pool *workers;             /* The workers for scans, probes and checks. */
    struct login_probe *login_probe;
    struct open_roles *open_roles;
    struct proxy_scan *scan;
};

/* A reference-counted configuration, which lives as long as any session that started with it. */
struct proxy_settings {
    struct proxy_config config;
    uint32_t refs;
};

/* The sessions whose work is deferred. See session_schedule.c. */
struct session_scheduler {
    struct fair_queue runnable, throttled;
    uv_idle_t idle;   /* Active while a queued session may be able to run. */
    int64_t spent_us; /* Time spent on new input in this iteration of the loop. */
};

/* The parts of the proxy that sessions use. */
struct session_host {
    struct enforcement_point *point;
    struct proxy_settings *settings;
    struct proxy_upstream upstreams[LIMIT_PROXY_DATABASES];
    struct backend_file *backend_file;
    struct session_scheduler scheduler;
    struct session_list sessions;
    uint32_t n_sessions;
    bool draining;            /* New sessions are refused. */
    uint32_t identity_number; /* Incremented when point->identity is renewed, so that sessions are verified again. */

    /* Notifications from other threads. */
    pthread_mutex_t lock;
    struct session_list noted;
    struct async_notify notify;
    bool is_closed; /* `notify` must not be used */
};

/* Borrows `point`, which must have been started. */
void session_host_init(struct session_host *host, struct enforcement_point *point);
/* Returns true if all remaining sessions are lost. A lost session has no connection, and its termination is not
 * verified. */
bool session_host_is_drained(const struct session_host *host);
/* Call it when session_host_is_drained returns true. Sessions whose termination is not verified keep their guard
 * sessions, so an exposure remains when the point shuts down. */
void session_host_close(struct session_host *host);
/* Frees the sessions whose termination was never verified. Call it after the guard has been closed. */
void session_host_free(struct session_host *host);

/* The tls_accept_cb and tls_opening_cb of the proxy's listener. `arg` is the host. */
bool session_accept(void *arg, struct stream *client, const char *address);
enum tls_opening session_open_in_clear(struct stream *client, struct slice *bytes, struct buf *response);

/* The guard's callbacks. Guard sessions without data belong to open_roles.h and have no connection to terminate. */
void session_on_end(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);
void session_on_move(struct lapse_guard_session *session, const char *grant);
void session_on_warn(void *point, struct lapse_guard_session *session, const struct lapse_guard_termination *ending);

/* A watchdog_report_cb that handles a watchdog's report about a session. */
void session_on_watchdog_report(void *session, enum watchdog_report_kind report, const char *reason);

/* Renews the time budget for new input. Call it once in each iteration of the loop. */
void session_scheduler_begin_iteration(struct session_scheduler *scheduler);
/* Retries pending terminations, and terminates sessions whose certificate was revoked. Call it periodically. */
void session_host_tick(struct session_host *host);
/* Sends the watchdog the time at which it must terminate all sessions if the proxy freezes. */
void session_host_renew_watchdog(const struct session_host *host, struct watchdog *watchdog);
/* Lets the watchdog of `upstream` publish its claims (claims.h), unless a session has no lease or is losing access.
 * Call it periodically. */
void session_host_confirm(const struct session_host *host, const struct proxy_upstream *upstream);
/* Terminates all sessions, and sends `reason` to their clients. */
void session_end_all(struct session_host *host, const char *reason);

void proxy_settings_unref(struct proxy_settings *settings);

#endif
