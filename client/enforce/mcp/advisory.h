/* Determines whether an AI agent can bypass the gateway. If it can, the gateway is only advisory, and the evidence
 * records that. Each function returns the reason as a static string, or NULL if no bypass was found. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_ADVISORY_H
#define LAPSE_CLIENT_ENFORCE_MCP_ADVISORY_H

#include "client/enforce/mcp/config.h"

/* Checks a server that the gateway starts, for an AI agent that runs as `user` on this machine. */
const char *advisory_of_user(const struct mcp_config *config, uid_t user);
/* Checks a server with a URL, based only on the settings. */
const char *advisory_of_settings(const struct mcp_config *config);

/* Periodically tests whether a server with a URL responds without the secret. */
struct advisory_probe;
/* Starts probing, and keeps the current result in `*found`. Borrows all three arguments. */
struct advisory_probe *advisory_probe_new(uv_loop_t *loop, const struct mcp_config *config, const char **found);
/* Starts another probe if one is due. */
void advisory_probe_tick(struct advisory_probe *probe);
/* Call it after the loop has finished, which includes any probe in flight. Accepts NULL. */
void advisory_probe_free(struct advisory_probe *probe);

#endif
