/* `lapse proxy` is an enforcement point in front of PostgreSQL. A client presents a certificate, or a grant's token as
 * its password. The proxy logs in to the server as the role that the action maps to, and relays traffic in both
 * directions.
 *
 *   psql --TLS--> session.c --libpq's login--> server
 *                    |  \--- statement_log.c: logs each user's statements
 *                    |
 *   the guard: checks access, requests terminations --> watchdog.c, a separate process: terminates the backend
 *
 * When a session loses access, its backend is terminated first, and a revocation is confirmed once the backend has
 * exited. There is one loop for all connections, a few workers for the logins of each role, the guard's thread,
 * and one watchdog per database. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PROXY_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PROXY_H

#include "base/worker_pool.h"
#include "client/integrations/proxy/config.h"
#include "client/integrations/proxy/login_probe.h"
#include "client/integrations/proxy/standing_scanner.h"

/* Runs until it is stopped. SIGTERM waits for sessions to close, and SIGINT terminates them. SIGHUP reloads `file`.
 * Logs to standard error and notifies systemd. `accept_new_history` is as for the agent. On failure, `error` explains
 * why the proxy could not start. */
lapse_result proxy_run(const char *file, const struct proxy_config *config, bool accept_new_history,
                       struct lapse_error *error) LAPSE_MUST_USE;

/* Implements `lapse proxy --check`. Reports each problem on the servers, and returns the number of faults. A table
 * that a role cannot read may be intended, so it only sets `*has_unreadable_tables`. */
typedef void (*proxy_fault_cb)(void *arg, const char *database, const char *fault);
uint32_t proxy_check(const struct proxy_config *config, proxy_fault_cb each, void *arg, bool *has_unreadable_tables);
/* Checks the roles on a worker while the proxy runs, and logs the faults. It uses one connection, and copies `config`.
 * If a database would reject sessions, it requests its entry of `probes`, which must outlive the pool's jobs. */
void proxy_check_async(const struct proxy_config *config, struct login_probe *const probes[LIMIT_PROXY_DATABASES],
                       struct worker_pool *pool);

#endif
