/* Scans the servers of one database for the work of other proxies (docs/concepts/revocations.md).
 *
 *   LISTING: record the roles' backends, and all backends that are still starting
 *     --> TERMINATING: drop those that a running proxy claims (claims.h), and wait until the rest have exited
 *     --> ROLLING_BACK: prepared transactions --> DONE
 *
 * The scan terminates the backends of this proxy's earlier processes at once (backend_file.h). Any other unclaimed
 * backend may belong to a proxy whose watchdog is reconnecting. The scan terminates it only after that proxy would have
 * done so itself, and never while a connected watchdog does not publish its claims. The scan is also incomplete while a
 * role accepts passwords (open_roles.h), or while one of the servers is unreachable.
 *
 * All functions run on the proxy's loop. The queries run on a worker, so they never delay the watchdog. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_SCAN_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_SCAN_H

#include "client/integrations/common/server_locations.h"
#include "client/integrations/proxy/session.h"

struct proxy_scan;

/* Borrows `config`, which has the registered roles, and `backend_file`. Starts to identify the servers. */
struct proxy_scan *scan_new(const struct proxy_config *config, uint32_t database,
                            const struct backend_file *backend_file);
/* Adds the locations that the scan covers: each role on each server. Call it once, before any other function. It waits
 * until the servers are identified, which can take a few seconds (location.h). */
void scan_add_locations(struct proxy_scan *scan, struct server_locations *locations);
/* Call it after the workers have stopped. Accepts NULL. */
void scan_free(struct proxy_scan *scan);
/* Continues the running scan, unless that started before `since_us`; otherwise starts one. Call it periodically. */
void scan_step(struct proxy_scan *scan, const struct session_host *host, int64_t since_us);
/* Notes the server of a new session, from the report WATCHDOG_SEEN. Call it before the session starts. It may save the
 * server's record on one of `workers`. */
void scan_note_server(struct proxy_scan *scan, struct worker_pool *workers, const char *report);
/* Returns when the last successful scan started; 0: none has succeeded. */
int64_t scan_verified_us(const struct proxy_scan *scan);
/* Like scan_verified_us, but counts only scans in which each address has always led to the server of its locations. */
int64_t scan_locations_verified_us(const struct proxy_scan *scan);

#endif
