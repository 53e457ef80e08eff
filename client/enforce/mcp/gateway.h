/* `lapse mcp`: an enforcement point between agents and one server of the Model Context Protocol.
 *
 *   agents --HTTP--> http_front.c --> core.h --> http_server.c --HTTP--> server
 *   agent --stdin--> stdio_front.c -'   |   '--> stdio_server.c --pipes--> COMMAND
 *                        access.h: may they? --> the guard, the cluster
 *
 * One loop for all of it, and the guard's thread. Why it is so: docs/design/ai-agents.md#the-mcp-gateway. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_GATEWAY_H
#define LAPSE_CLIENT_ENFORCE_MCP_GATEWAY_H

#include "client/enforce/mcp/config.h"

/* Runs until it is told to stop: SIGTERM lets calls finish, SIGINT or a second SIGTERM stops them. SIGHUP reads `source`
 * anew, into `config`. Logs to standard error, tells systemd. `accept_new_history`: as for the agent. A failure says why
 * it could not start. */
lapse_result mcp_gateway_run(const struct mcp_source *source, struct mcp_config *config, bool accept_new_history,
                             struct lapse_error *error) LAPSE_MUST_USE;

#endif
