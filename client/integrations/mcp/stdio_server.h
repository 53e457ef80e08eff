/* The gateway's back end for a server on standard input. Each session has its own process of COMMAND.
 *
 * Servers do not confirm cancellations, so a call that has lost access is terminated by killing all processes of its
 * server. That also terminates the session's other calls. The session continues: its next request restarts COMMAND, and
 * the gateway replays the AI agent's `initialize`. See client/integrations/mcp/README.md#stopping-a-call.
 * If COMMAND is a relay (relay.h), it is killed in the same way, but its running calls then count as possibly running.
 *
 * A process is stopped in the same way when a completed call loses access (retained.c). An idle process is also stopped
 * after a timeout, or when another session needs its capacity. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_STDIO_SERVER_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_STDIO_SERVER_H

#include "client/integrations/mcp/config.h"
#include "client/integrations/mcp/core.h"
#include "client/integrations/mcp/server_records.h"
#include "client/integrations/mcp/server_user.h"

struct stdio_server;
extern const struct mcp_server_ops stdio_server_ops;

/* Borrows all arguments. `command` is NULL-terminated. */
struct stdio_server *stdio_server_new(struct enforcement_point *point, const struct mcp_config *config,
                                      char *const *command, const struct server_user *user,
                                      const struct server_records *records);
/* Call it several times per lease. */
void stdio_server_tick(struct stdio_server *server);
/* Adds whether the gateway can start the server. */
void stdio_server_add_problems(const struct stdio_server *server, struct point_problems *problems);
/* Call it after the core has stopped. Calls `done` and frees the server as soon as all its processes have exited. */
void stdio_server_close(struct stdio_server *server, void (*done)(void *arg), void *arg);

#endif
