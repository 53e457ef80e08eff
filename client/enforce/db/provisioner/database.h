/* One database: its server follows the cluster's word about who has which role there.
 *
 *   a grant allows it --> OPEN --on_terminate_session--> ENDING --no role, no connection--> gone
 *         |                                          |
 *         '--the server refuses--> REFUSED           |--not in time--> LATE: an exposure; retried --> gone
 *            (tried again each minute)               '--usable another way--> RETAINED: an exposure; polled --> LATE
 *
 *   found at the server, and no grant has ever given it --> FOREIGN: it stays, and is named
 *   an absent instance may have given it, but the server does not list it --> UNLISTED: see database_unlisted.c
 *
 * An access is somebody's role for an action. It is a session of the guard's (lapse_guard.h), so the cluster's rules
 * for sessions are the rules here: when its grant expires and another allows the same it goes on; when its grant is
 * revoked the connections end, and the role stays only if another grant allows it. Which connection used which role
 * can't be known, so the end of one ends all connections of the account; others of its roles let it in again at once.
 *
 * A thread of its own for each: a server that hangs holds nobody else up. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_DATABASE_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_DATABASE_H

#include "client/enforce/db/provisioner/active_grants.h"
#include "client/enforce/db/provisioner/server.h"

struct database;

struct database_options {
    const struct provisioner_database *config;
    const struct point_config *point; /* how the cluster is reached */
    struct lapse_guard *guard;
    struct active_grants *grants;
    uint32_t end_ms;   /* how long an end may take before it is reported as failed */
    uint32_t lease_ms; /* who has not heard from the cluster for so long takes all roles away */
    /* The scan that database_scan requested is complete. Runs on the database's thread. */
    void (*on_scanned)(void *arg);
    void *arg;
};

/* Borrows everything in `options`. */
struct database *database_start(const struct database_options *options);
/* Grants have changed, or what the guard may decide. Any thread; doesn't block. */
void database_look(struct database *database);
/* Requests a scan. It is complete when each role of another instance is removed or has become a session. Any thread. */
void database_scan(struct database *database);
/* Returns true once the point is locked, and its roles and their connections are removed. Any thread. */
bool database_is_cleared(const struct database *database);
/* The guard's callbacks, for sessions that a database has begun. */
void database_on_end_session(void *point, struct lapse_guard_session *session,
                             const struct lapse_guard_termination *ending);
void database_on_move_session(void *point, struct lapse_guard_session *session, const char *grant);
/* Leaves everything at the server as it is: the next process goes on with it. Joins the thread, which may take a
 * statement's time. */
void database_stop(struct database *database);
/* After the guard was closed. Accepts NULL. */
void database_free(struct database *database);

#endif
