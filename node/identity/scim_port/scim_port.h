/* The SCIM port: where identity providers say who has left (docs/design/identity.md#leavers-and-scim). HTTPS, with a
 * bearer token for each sender.
 *
 *   HTTPS thread: headers --a sender's token--> body --> a thread of the request's own --> answer sent
 *                    '--any other--> 401                   |  ^
 *                                                          v  |  it waits for each look at the store, and each command
 *                                                        core loop
 *
 * The HTTPS thread has a copy of the tokens' hashes, so a stranger costs the core nothing, and their body is never read.
 * Each sender has its own places for requests, and its own room for their bodies. */
#ifndef LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_H
#define LAPSE_NODE_IDENTITY_SCIM_PORT_SCIM_PORT_H

#include "node/core/core.h"

struct scim_port;

/* Whether the certificate that the configuration names can be used. INVALID_ARGUMENT with the file's name. */
lapse_result scim_port_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Listens; the certificate is read again when its files have changed. `loop` is the core's, and isn't running yet.
 * `config` is borrowed. As scim_port_check; UNAVAILABLE, with the setting's name. */
lapse_result scim_port_start(uv_loop_t *loop, const struct config *config, struct core *core, struct scim_port **port,
                             struct lapse_error *error) LAPSE_MUST_USE;
uint16_t scim_port_number(const struct scim_port *port);
/* On the core loop: reads the certificate now. Accepts NULL, as the next two. */
void scim_port_reload(struct scim_port *port);
/* On the core loop, before the core is closed: it isn't asked any more. */
void scim_port_close(struct scim_port *port);
/* When the core's loop has run out. */
void scim_port_free(struct scim_port *port);

#endif
