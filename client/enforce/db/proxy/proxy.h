/* `lapse proxy`: an enforcement point in front of PostgreSQL. Who connects shows a certificate, or a grant's token as
 * the password; the proxy logs in at the server as the role that the action stands for, and passes on what both say.
 *
 *   psql --TLS--> session.c --libpq's login--> server
 *                    |  \--- statement_log.c: who ran what
 *                    |
 *   the guard: may they? access has ended! --> watchdog.c, a process of its own: ends the server's
 *
 * When access ends, the server's process for it is ended first; a revocation is confirmed when that has gone. One loop
 * for all connections, a few workers that log in, the guard's thread, and a watchdog for each database. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_PROXY_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_PROXY_H

#include "base/worker_pool.h"
#include "client/enforce/db/proxy/config.h"
#include "client/enforce/db/scanner/scanner.h"

/* Runs until it is told to stop: SIGTERM lets sessions end by themselves, SIGINT ends them. SIGHUP reads `file` anew.
 * Logs to standard error, tells systemd. `accept_new_history`: as for the agent. A failure says why it could not start.
 * */
lapse_result proxy_run(const char *file, const struct proxy_config *config, bool accept_new_history,
                       struct lapse_error *error) LAPSE_MUST_USE;

/* lapse proxy --check: tells of each thing that is wrong at the servers, and returns how many there are. */
typedef void (*proxy_fault_cb)(void *arg, const char *database, const char *fault);
uint32_t proxy_check(const struct proxy_config *config, proxy_fault_cb each, void *arg);
/* What is wrong with the roles, on a worker, into the log, for a proxy that runs: it takes one connection. Copies
 * `config`. */
void proxy_check_aside(const struct proxy_config *config, struct worker_pool *pool);

/* For a scan of database `i`; points into `config`. */
struct standing_target proxy_standing_target(const struct proxy_config *config, uint32_t i);

#endif
