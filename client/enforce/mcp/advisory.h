/* Whether an agent can get past the gateway. If it can, the gateway only advises it, and the evidence says so. Each
 * function returns why, as a static text, or NULL: no way was found. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_ADVISORY_H
#define LAPSE_CLIENT_ENFORCE_MCP_ADVISORY_H

#include "client/enforce/mcp/config.h"

/* For a server that the gateway starts, and an agent that runs as `user` on this machine. */
const char *advisory_of_user(uid_t user);
/* For a server with a URL, as far as the settings tell. */
const char *advisory_of_settings(const struct mcp_config *config);

/* Asks a server with a URL, now and then, whether it answers without the secret. */
struct advisory_probe;
/* Borrows all three, and begins to ask. It keeps in `*found` what is known. */
struct advisory_probe *advisory_probe_new(uv_loop_t *loop, const struct mcp_config *config, const char **found);
/* Asks again if that is due. */
void advisory_probe_look(struct advisory_probe *probe);
/* After the loop has ended, which waits for a question under way. Accepts NULL. */
void advisory_probe_free(struct advisory_probe *probe);

#endif
