/* One client's connection, from its first byte until nothing of it is left at the server.
 *
 *   OPENING --> STARTUP --> (PASSWORD) --> LOGIN --> OPEN --> ENDING --> OVER
 *   TLS         who, where   a token       a worker   relay    the server's     the last words
 *               and what                   logs in             process ends     to the client
 *
 * On the way to OPEN it may end anywhere, with a reason for the person. From LOGIN on it is a session at the guard,
 * which is over only when the server has closed its side: PostgreSQL does that last, when nothing of a session is left.
 * All on the proxy's loop; the guard's callbacks leave a note (session_on_*). */
#ifndef LAPSE_CLIENT_PROXY_SESSION_H
#define LAPSE_CLIENT_PROXY_SESSION_H

#include <sys/queue.h>
#include <uv.h>

#include "base/async_notify.h"
#include "client/limits.h"
#include "client/point/point.h"
#include "client/point/worker_pool.h"
#include "client/proxy/config.h"
#include "client/proxy/open_roles.h"
#include "client/proxy/statement_log.h"
#include "client/proxy/watchdog.h"
#include "net/tls/tls.h"

struct session;
TAILQ_HEAD(session_list, session);

/* What all sessions at one database share; the same from the proxy's start to its end. */
struct upstream {
    struct watchdog *watchdog;
    struct statement_log *log; /* NULL: statements aren't written down */
    struct worker_pool *logins;
};

/* A configuration lives as long as a session that began with it. */
struct proxy_settings {
    struct proxy_config config;
    uint32_t refs;
};

/* What a session needs of its proxy. */
struct session_host {
    struct point *point;
    struct proxy_settings *settings;
    struct upstream upstreams[LIMIT_PROXY_DATABASES];
    struct session_list sessions;
    uint32_t n_sessions;
    bool draining; /* nobody new is let in */
    struct open_roles *open_roles;

    /* Notes from other threads. */
    pthread_mutex_t lock;
    struct session_list noted;
    struct async_notify notify;
};

/* Borrows the point, which has begun. */
void session_host_init(struct session_host *host, struct point *point);
/* When there are no sessions any more; the rest follows from the loop. */
void session_host_close(struct session_host *host);

/* tls_accept_cb and tls_opening_cb of the proxy's listener; `arg` is the host. */
bool session_accept(void *arg, struct stream *client, const char *address);
enum tls_opening session_open_in_clear(struct stream *client, struct slice *bytes, struct buf *answer);

/* The guard's callbacks. Its sessions without data are of open_roles.h: nothing to end there. */
void session_on_end(void *point, struct lapse_guard_session *session, const struct lapse_guard_ending *ending);
void session_on_move(struct lapse_guard_session *session, const char *grant);
void session_on_warn(void *point, struct lapse_guard_session *session, const struct lapse_guard_ending *ending);

/* The watchdogs' word about a session: a watchdog_word_cb. */
void session_on_word(void *session, enum watchdog_word word, const char *why);

/* Every now and then: what can't be ended is tried again. */
void session_host_tick(struct session_host *host);
/* Ends all that there are; `why` is told to the people. */
void session_end_all(struct session_host *host, const char *why);

void proxy_settings_unref(struct proxy_settings *settings);

#endif
