/* The front end on standard input and output, for the one AI agent that has started the gateway as its MCP server. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_STDIO_FRONT_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_STDIO_FRONT_H

#include "client/integrations/mcp/config.h"
#include "client/integrations/mcp/core.h"

struct stdio_front;

/* Identifies the AI agent by the token in LAPSE_TOKEN and by the user who created standard input. Fails with
 * INVALID_ARGUMENT. */
lapse_result stdio_front_agent(const struct mcp_config *config, struct mcp_agent *agent,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Copies `agent`. The loop calls `ended` once, when the AI agent has disconnected. Returns INVALID_ARGUMENT if standard
 * input or output is a regular file. */
lapse_result stdio_front_open(uv_loop_t *loop, struct mcp_core *core, const struct mcp_agent *agent,
                              void (*ended)(void *arg), void *arg, struct stdio_front **front,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void stdio_front_close(struct stdio_front *front);

#endif
