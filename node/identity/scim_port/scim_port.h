/* The SCIM port, at which identity providers report leavers (docs/design/identity.md#leavers-and-scim). It uses HTTPS,
 * with a bearer token for each SCIM client.
 *
 *   HTTPS thread: headers --valid token--> body --> a thread for the request --> response sent
 *                    '--otherwise--> 401                |  ^
 *                                                       v  |  blocks on each read of the store and each command
 *                                                     core loop
 *
 * The HTTPS thread has a copy of the tokens' hashes, so an unauthenticated request costs the core nothing, and its body
 * is never read. Each SCIM client has its own quota of concurrent requests and of memory for their bodies. */
#ifndef LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_H
#define LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_H

#include "node/core/core.h"

struct scim_port;

/* Checks the certificate that the configuration names. Fails with INVALID_ARGUMENT and the file's name. */
lapse_result scim_port_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts listening. The certificate is reloaded when its files change. `loop` is the core's loop, which must not be
 * running yet. Borrows `config`. Fails like scim_port_check, or with UNAVAILABLE and the setting's name. */
lapse_result scim_port_start(uv_loop_t *loop, const struct config *config, struct core *core, struct scim_port **port,
                             struct lapse_error *error) LAPSE_MUST_USE;
uint16_t scim_port_number(const struct scim_port *port);
/* Reloads the certificate. Call it on the core loop. Accepts NULL. */
void scim_port_reload(struct scim_port *port);
/* Stops sending calls to the core. Call it on the core loop, before the core is closed. Accepts NULL. */
void scim_port_close(struct scim_port *port);
/* Frees the port after the core's loop has finished. Accepts NULL. */
void scim_port_free(struct scim_port *port);

#endif
