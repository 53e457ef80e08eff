/* The login port: where people and workloads get their certificates (docs/design/identity.md#logins). HTTPS, since who
 * comes here has no certificate yet; messages of lapse.v1.Authentication in JSON, and nothing else behind it.
 *
 *   HTTPS thread: request read --> a step --core_ask, oidc_ask: connection suspended--> answered: resumed --> next step
 *                                                                                                 ... --> answer sent
 *
 * A step never waits, so who is silent holds up nobody else (login_steps.c). */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_H
#define LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_H

#include "node/core/core.h"

struct login_port;

/* Whether the files that the configuration names can be used. INVALID_ARGUMENT or FAILED_PRECONDITION with the file's
 * name. */
lapse_result login_port_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the files that the configuration names, and listens; certificates are read again when their files have changed.
 * `loop` is the core's. `config` is borrowed, `trust_domain` copied. As login_port_check; UNAVAILABLE, with the setting's
 * name. */
lapse_result login_port_start(uv_loop_t *loop, const struct config *config, struct core *core, const char *trust_domain,
                              struct login_port **port, struct lapse_error *error) LAPSE_MUST_USE;
uint16_t login_port_number(const struct login_port *port);
/* On the core loop: `config` names other certificates, or somebody asks to read them now. Accepts NULL. */
void login_port_reload(struct login_port *port);
/* On the core loop, before the core is closed: nothing is asked any more. Accepts NULL, as the next. */
void login_port_close(struct login_port *port);
/* When the core's loop has run out. */
void login_port_free(struct login_port *port);

#endif
