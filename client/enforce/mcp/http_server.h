/* The core's back end for a server that uses HTTP (Streamable HTTP, old and new versions), through libcurl on the loop.
 *
 * Each request is built from scratch, from the message, the server's secret and the protocol's own headers. No other
 * part of the AI agent's request is forwarded. A request is never sent twice, and redirects are not followed. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_HTTP_SERVER_H
#define LAPSE_CLIENT_ENFORCE_MCP_HTTP_SERVER_H

#include "client/enforce/mcp/config.h"
#include "client/enforce/mcp/core.h"

struct http_server;
/* The `server` argument of these operations is a struct http_server. */
extern const struct mcp_server_ops http_server_ops;

/* Borrows `config`, and connects with the first message. Fails like mcp_config_read_secret. */
lapse_result http_server_new(uv_loop_t *loop, const struct mcp_config *config, struct http_server **server,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Reloads the secret that `config` names, for later requests. On failure, nothing has changed. */
lapse_result http_server_read_secret(struct http_server *server, const struct mcp_config *config,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* Call it when all links are closed. The loop calls `closed` once the server has been notified, or that has timed
 * out. */
void http_server_close(struct http_server *server, void (*closed)(void *arg), void *arg);
/* Call it after `closed`. Accepts NULL. */
void http_server_free(struct http_server *server);

#endif
