/* The core's back end for a server that uses HTTP (Streamable HTTP, old and new versions), through libcurl on the loop.
 *
 * Each request is built from scratch, from the message, the server's secret and the protocol's own headers. No other
 * part of the AI agent's request is forwarded. A request is never sent twice, and redirects are not followed. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_UPSTREAM_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_UPSTREAM_H

#include "client/integrations/mcp/config.h"
#include "client/integrations/mcp/core.h"

struct http_upstream;
/* The `server` argument of these operations is a struct http_upstream. */
extern const struct mcp_server_ops http_upstream_ops;

/* Borrows `config`, and starts the first probe of the server. Fails like mcp_config_read_secret. */
lapse_result http_upstream_new(uv_loop_t *loop, const struct mcp_config *config, struct http_upstream **server,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Reloads the secret that `config` names, for later requests. On failure, nothing has changed. */
lapse_result http_upstream_read_secret(struct http_upstream *server, const struct mcp_config *config,
                                       struct lapse_error *error) LAPSE_MUST_USE;
/* Probes the server when that is due (http_probe.h). Call it periodically, until the gateway starts to stop. */
void http_upstream_tick(struct http_upstream *server);
void http_upstream_add_problems(const struct http_upstream *server, struct point_problems *problems);
/* Call it when all links are closed. The loop calls `closed` once the server has been notified, or that has timed
 * out. */
void http_upstream_close(struct http_upstream *server, void (*closed)(void *arg), void *arg);
/* Call it after `closed`, when the loop has finished. Accepts NULL. */
void http_upstream_free(struct http_upstream *server);

#endif
