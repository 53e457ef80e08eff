/* The front for the one agent that has started the gateway as its MCP server: standard input and output. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_STDIO_FRONT_H
#define LAPSE_CLIENT_ENFORCE_MCP_STDIO_FRONT_H

#include "client/enforce/mcp/core.h"

struct stdio_front;

/* Who the agent is: the token in LAPSE_TOKEN, and the user who has made standard input. INVALID_ARGUMENT. */
lapse_result stdio_front_agent(struct mcp_agent *agent, struct lapse_error *error) LAPSE_MUST_USE;
/* Copies `agent`. `ended` comes from the loop, once, when the agent has gone. INVALID_ARGUMENT: standard input or output
 * is a plain file. */
lapse_result stdio_front_open(uv_loop_t *loop, struct mcp_core *core, const struct mcp_agent *agent,
                              void (*ended)(void *arg), void *arg, struct stdio_front **front,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void stdio_front_close(struct stdio_front *front);

#endif
