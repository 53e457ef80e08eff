/* The server's side of the core for a server that speaks HTTP (Streamable HTTP, old and new versions), by libcurl on the
 * loop.
 *
 * Each request is made anew: it has the message, the server's secret, and the protocol's own headers. Nothing else of
 * the agent's request goes on. A request is never sent twice, and redirects are not followed. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_HTTP_SERVER_H
#define LAPSE_CLIENT_ENFORCE_MCP_HTTP_SERVER_H

#include "client/enforce/mcp/config.h"
#include "client/enforce/mcp/core.h"

struct http_server;
/* Their `server` is a struct http_server. */
extern const struct mcp_server_ops http_server_ops;

/* Borrows `config`. Connects with the first message. Fails as mcp_config_read_secret does. */
lapse_result http_server_new(uv_loop_t *loop, const struct mcp_config *config, struct http_server **server,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* For a reload: later requests have the secret that `config` names. A failure has changed nothing. */
lapse_result http_server_read_secret(struct http_server *server, const struct mcp_config *config,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* When all links are closed. `closed` comes from the loop, once the server was told of that or has had its time. */
void http_server_close(struct http_server *server, void (*closed)(void *arg), void *arg);
/* After `closed`. Accepts NULL. */
void http_server_free(struct http_server *server);

#endif
