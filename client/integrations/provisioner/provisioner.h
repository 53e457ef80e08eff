/* `lapse provisioner` is an enforcement point for servers that cannot be put behind a proxy. While a grant is active,
 * its subject has a role on the server. When the grant is revoked or expires, the role is removed and all of the
 * subject's connections are terminated.
 *
 *   the guard --on_grant--------------> database.c: gives roles ------.
 *             --on_terminate_session--> database_end.c: removes them --+--> postgresql.c, mariadb.c, exec.c
 *                                       origin.c: determines whether a role on the server came from a grant
 *
 * The server never checks access with the provisioner, so the provisioner must actively remove roles, also when its own
 * lease expires. It registers with the cluster as a point that terminates sessions only while it runs. After a crash,
 * the next provisioner finds the leftover roles on the server. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_PROVISIONER_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_PROVISIONER_H

#include "client/integrations/provisioner/config.h"
#include "client/integrations/provisioner/scanner/scanner.h"

/* Runs until SIGTERM or SIGINT. SIGHUP reloads `file`, from which `config` was loaded. Logs to standard error and
 * notifies systemd. Roles are left unchanged on exit. On failure, `error` explains why it could not start or
 * continue. */
lapse_result provisioner_run(const char *file, struct provisioner_config *config, bool accept_new_history,
                             struct lapse_error *error) LAPSE_MUST_USE;

typedef void (*provisioner_fault_cb)(void *arg, const char *database, const char *fault);
/* Reports problems on the servers that would prevent the provisioner from working. Returns the number of faults. */
uint32_t provisioner_check(const struct provisioner_config *config, provisioner_fault_cb each, void *arg);

/* Returns the target for a standing access scan of database `i`, which must be PostgreSQL or MariaDB. It points into
 * `config`. */
struct standing_target provisioner_standing_target(const struct provisioner_config *config, uint32_t i);

#endif
