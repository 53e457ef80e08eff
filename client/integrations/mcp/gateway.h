/* `lapse mcp` is an enforcement point between AI agents and one Model Context Protocol server.
 *
 *   AI agents --HTTP--> http_listener.c --> core.h --> http_upstream.c --HTTP--> server
 *   AI agent --stdin--> stdio_front.c -'   |   '--> stdio_server.c --pipes--> COMMAND
 *                        access.h: checks access --> the guard, the cluster
 *
 * It runs on one loop, in addition to the guard's thread. See client/integrations/mcp/README.md#design. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_GATEWAY_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_GATEWAY_H

#include "client/integrations/mcp/config.h"

/* Runs until it is stopped. SIGTERM lets calls finish, and SIGINT or a second SIGTERM terminates them. SIGHUP reloads
 * `source` into `config`. Logs to standard error and notifies systemd. `accept_new_history` is as for `lapse agent`. On
 * failure, `error` explains why the gateway could not start. */
lapse_result mcp_gateway_run(const struct mcp_source *source, struct mcp_config *config, bool accept_new_history,
                             struct lapse_error *error) LAPSE_MUST_USE;

#endif
