/* The server's side of the gateway for a server over standard input: each session has a process of COMMAND.
 *
 * No server answers a cancellation, so a call whose access has ended is ended by killing all processes of its server.
 * That ends the other calls of the session, too. The session goes on: its next request starts COMMAND again, and the
 * gateway repeats the agent's `initialize` to it. Why: docs/design/ai-agents.md#stopping-a-call. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_STDIO_SERVER_H
#define LAPSE_CLIENT_ENFORCE_MCP_STDIO_SERVER_H

#include "client/enforce/mcp/core.h"
#include "client/enforce/mcp/server_records.h"

struct stdio_server;
extern const struct mcp_server_ops stdio_server_ops;

/* Borrows all arguments. `command` is ended by NULL. */
struct stdio_server *stdio_server_new(struct point *point, char *const *command, const struct server_records *records);
/* Several times in a lease. */
void stdio_server_tick(struct stdio_server *server);
/* When the core has stopped: frees the server, and calls `done`, as soon as all its processes are over. */
void stdio_server_close(struct stdio_server *server, void (*done)(void *arg), void *arg);

#endif
