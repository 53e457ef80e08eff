/* The front for agents that speak HTTP (Streamable HTTP, old and new versions), at the path /mcp.
 *
 * An agent shows a client certificate, or the token of a grant on this server as "Authorization: Bearer lps_...", with
 * every request. A session's id is made here and is valid only for the agent that it was given to. Events have no ids,
 * so no stream can be resumed. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_HTTP_FRONT_H
#define LAPSE_CLIENT_ENFORCE_MCP_HTTP_FRONT_H

#include "client/enforce/mcp/config.h"
#include "client/enforce/mcp/core.h"

struct http_front;

/* Listens at config->listen; borrows all. UNAVAILABLE, or what tls_identity_load says. */
lapse_result http_front_open(uv_loop_t *loop, const struct mcp_config *config, struct mcp_core *core,
                             struct mcp_access *access, struct http_front **front,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* All of these accept NULL. */

/* About once a second. */
void http_front_tick(struct http_front *front);
/* Reads the certificate's files again. Connections of certificates that are no longer accepted end. */
void http_front_renewed(struct http_front *front);
/* Takes no new calls from now on. Returns how many calls agents still wait for. */
uint32_t http_front_drain(struct http_front *front);
/* Closes its sessions at once, and its connections when their last answers are sent. Frees it from the loop. */
void http_front_close(struct http_front *front);

#endif
