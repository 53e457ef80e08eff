/* Keeps the roles on one database's server consistent with the grants in the cluster.
 *
 *   a grant allows it --> OPEN --on_terminate_session--> ENDING --no role, no connection--> gone
 *         |                                          |
 *         '--the server refuses--> REFUSED           |--not in time--> LATE: an exposure; retried --> gone
 *            (retried each minute)                   '--usable another way--> RETAINED: an exposure; polled --> LATE
 *   found on the server, and no grant has ever allowed it --> FOREIGN: it is kept and logged
 *   an absent instance may have given it, but the server does not list it --> UNLISTED: see database_unlisted.c
 *
 * An access is one subject's role for one action. It is a guard session (lapse_guard.h), so the cluster's rules for
 * sessions apply. If its grant expires and another grant allows the same, it continues. If its grant is revoked, the
 * connections are terminated, and the role remains only if another grant allows it. The server does not show which
 * connection used which role, so terminating one access terminates all of the account's connections. The account can
 * reconnect immediately with its other roles.
 *
 * Each database has its own thread, so that an unresponsive server delays no other database. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_DATABASE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_DATABASE_H

#include "client/integrations/provisioner/active_grants.h"
#include "client/integrations/provisioner/servers.h"
#include "client/point/problems.h"

struct database;

struct database_options {
    const struct provisioner_database *config;
    const struct point_config *point; /* Settings for connecting to the cluster. */
    struct server_record_list *records;
    struct lapse_guard *guard;
    struct active_grants *grants;
    uint32_t end_ms; /* Time that a termination may take before it is reported as failed. */
    /* The lease. The provisioner removes all roles that it has given after this time without contact with the
     * cluster. */
    uint32_t lease_ms;
    /* Called on the database's thread when the scan that database_scan requested is complete. */
    void (*on_scanned)(void *arg);
    void *arg;
};

/* Borrows everything in `options`. */
struct database *database_start(const struct database_options *options);
/* Notifies the thread that grants or the guard's state have changed. Thread-safe and non-blocking. */
void database_notify(struct database *database);
/* Requests a scan for the roles that other provisioner processes have given. The scan is complete when each of these
 * roles is removed or has a guard session in this process. Any thread may call this function. */
void database_scan(struct database *database);
/* Returns true once the point is locked, and its roles and their connections are removed. Any thread. */
bool database_is_cleared(const struct database *database);
/* Adds whether the server can give roles, as of the last probe. Any thread; it does not wait for the server. */
void database_add_problems(struct database *database, struct point_problems *problems);
/* The guard's callbacks for sessions that a database has begun. */
void database_on_end_session(void *point, struct lapse_guard_session *session,
                             const struct lapse_guard_termination *ending);
void database_on_move_session(void *point, struct lapse_guard_session *session, const char *grant);
/* Stops and joins the thread, which may take as long as one statement. The server is left unchanged, and the next
 * process takes over its roles. */
void database_stop(struct database *database);
/* Call it after the guard has been closed. Accepts NULL. */
void database_free(struct database *database);

#endif
