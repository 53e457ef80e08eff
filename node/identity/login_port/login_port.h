/* The login port issues certificates to people and workloads (docs/design/identity.md#logins). It uses HTTPS, because
 * its callers have no certificate yet. It serves only the messages of lapse.v1.Authentication, in JSON.
 *
 *   HTTPS thread: request read --> a step --core_submit, oidc_request: connection suspended--> answered: resumed
 *                              --> next step ... --> response sent
 *
 * A step never blocks, so an unresponsive party delays no other request (login_steps.c). */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_H
#define LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_H

#include "node/core/core.h"

struct login_port;

/* Checks the files that the configuration names. Fails with INVALID_ARGUMENT or FAILED_PRECONDITION and the file's
 * name. */
lapse_result login_port_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the configured files and starts listening. Certificates are reloaded when their files change. `loop` is the
 * core's loop. Borrows `config` and copies `trust_domain`. Fails like login_port_check, or with UNAVAILABLE and the
 * setting's name. */
lapse_result login_port_start(uv_loop_t *loop, const struct config *config, struct core *core, const char *trust_domain,
                              struct login_port **port, struct lapse_error *error) LAPSE_MUST_USE;
uint16_t login_port_number(const struct login_port *port);
/* Reloads the certificates that `config` now names. Call it on the core loop. Accepts NULL. */
void login_port_reload(struct login_port *port);
/* Stops sending requests to the core and to issuers. Call it on the core loop, before the core is closed. Accepts
 * NULL. */
void login_port_close(struct login_port *port);
/* Frees the port after the core's loop has finished. Accepts NULL. */
void login_port_free(struct login_port *port);

#endif
