/* Scans the servers of one database for the work of other proxies (docs/concepts/revocations.md).
 *
 *   LISTING: record the roles' backends, and all backends that are still starting
 *     --> TERMINATING: drop those that a running proxy claims (claims.h), and terminate the rest
 *     --> ROLLING_BACK: prepared transactions --> DONE
 *
 * The scan terminates nothing while a connected watchdog does not publish its claims, because its proxy is frozen, has
 * no lease or is of release 0.5.0. It then waits until the listed backends have exited. The scan is also incomplete
 * while a role accepts passwords (open_roles.h), or while one of the servers is unreachable.
 *
 * All functions run on the proxy's loop. The queries run on a login worker, so they never delay the watchdog. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_SCAN_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_SCAN_H

#include "client/enforce/common/server_locations.h"
#include "client/enforce/db/proxy/session.h"

struct scan;

/* Borrows `config`, which has the registered roles, and `watchdog`, the application_name of this proxy's watchdogs. */
struct scan *scan_new(const struct proxy_config *config, uint32_t database, const char *watchdog);
/* Adds the locations that the scan covers: each role on each server. Call it once, before the first step. It can block
 * for a few seconds (client/enforce/common/local_server.h). */
void scan_add_locations(struct scan *scan, struct server_locations *locations);
/* Call it after the login workers have stopped. Accepts NULL. */
void scan_free(struct scan *scan);
/* Continues the running scan, unless that started before `since_us`; otherwise starts one. Call it periodically. */
void scan_step(struct scan *scan, const struct session_host *host, int64_t since_us);
/* Returns when the last successful scan started; 0: none has succeeded. */
int64_t scan_verified_us(const struct scan *scan);

#endif
