/* Determines whether an AI agent can bypass the gateway. If it can, the gateway's decisions are only advisory, which
 * the record of each call states. Each function returns the reason as a static string, or NULL if no bypass was
 * found. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_ADVISORY_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_ADVISORY_H

#include "client/integrations/mcp/config.h"

/* Checks whether an AI agent that runs as `user` on this machine can bypass the gateway to reach a server that the
 * gateway starts. */
const char *advisory_of_user(const struct mcp_config *config, uid_t user);
/* Checks whether the settings let an AI agent bypass the gateway to reach a server with a URL. */
const char *advisory_of_settings(const struct mcp_config *config);

/* Periodically tests whether a server with a URL accepts requests without the gateway's secret. */
struct advisory_probe;
/* Starts probing, and keeps the current result in `*found`. Borrows all three arguments. */
struct advisory_probe *advisory_probe_new(uv_loop_t *loop, const struct mcp_config *config, const char **found);
/* Starts another probe if one is due. */
void advisory_probe_tick(struct advisory_probe *probe);
/* Call it after the loop has finished, which includes any probe in flight. Accepts NULL. */
void advisory_probe_free(struct advisory_probe *probe);

#endif
