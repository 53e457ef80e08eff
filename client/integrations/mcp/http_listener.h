/* The front end for AI agents that use HTTP (Streamable HTTP, old and new versions), at the path /mcp.
 *
 * With every request, an AI agent presents a client certificate, or the token of a grant on this server as
 * "Authorization: Bearer lps_...". The gateway generates session IDs, and each is valid only for the AI agent that
 * received it. Events have no IDs, so streams cannot be resumed. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_LISTENER_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_LISTENER_H

#include "client/integrations/mcp/config.h"
#include "client/integrations/mcp/core.h"

struct http_listener;

/* Listens on config->listen, and borrows all arguments. Fails with UNAVAILABLE or the error of tls_identity_load. */
lapse_result http_listener_open(uv_loop_t *loop, const struct mcp_config *config, struct mcp_core *core,
                                struct mcp_access *access, struct http_listener **front,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* The following functions accept NULL. */

/* Call it about once a second. */
void http_listener_tick(struct http_listener *front);
/* Switches to `identity`, which is borrowed. Connections whose certificates are no longer accepted are closed. */
void http_listener_renewed(struct http_listener *front, struct tls_identity *identity);
/* Stops accepting new calls. Returns the number of calls that AI agents are still waiting for. */
uint32_t http_listener_drain(struct http_listener *front);
/* Closes the sessions immediately, and the connections after their final responses. The loop frees the front end. */
void http_listener_close(struct http_listener *front);

#endif
