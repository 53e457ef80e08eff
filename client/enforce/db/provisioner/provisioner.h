/* `lapse provisioner`: an enforcement point for servers in front of which nothing can stand. While a grant is active
 * its person has a role there; when it ends the role goes, and all their connections with it.
 *
 *   the guard (lapse_guard.h) --on_grant--------> database.c: gives roles --------.
 *                             --on_terminate_session--> database_end.c: takes them away --+--> postgresql.c, mariadb.c, exec.c
 *                                                 origin.c: is a role that was found at the server from a grant?
 *
 * Nobody asks it, so it has to take away what is over: also when it has not heard from the cluster for its lease. It
 * ends sessions while it runs, and registers as that. What a killed one leaves behind, the next one finds at the
 * server. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_PROVISIONER_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_PROVISIONER_H

#include "client/enforce/db/provisioner/config.h"
#include "client/enforce/db/scanner/scanner.h"

/* Runs until SIGTERM or SIGINT; SIGHUP reads `file` anew, where `config` came from. Logs to standard error, tells
 * systemd. Roles stay as they are when it ends. A failure says why it could not start, or why it may not go on. */
lapse_result provisioner_run(const char *file, struct provisioner_config *config, bool accept_new_history,
                             struct lapse_error *error) LAPSE_MUST_USE;

typedef void (*provisioner_fault_cb)(void *arg, const char *database, const char *fault);
/* What would keep it from doing its work at the servers; returns how many faults there are. */
uint32_t provisioner_check(const struct provisioner_config *config, provisioner_fault_cb each, void *arg);

/* For a scan of database `i`, of PostgreSQL or MariaDB; points into `config`. */
struct standing_target provisioner_standing_target(const struct provisioner_config *config, uint32_t i);

#endif
