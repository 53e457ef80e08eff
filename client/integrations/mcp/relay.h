/* Recognizes a command that only relays its input and output to an MCP server outside the gateway's process tree, such
 * as `docker run -i` or `ssh`. Killing a relay does not stop a call (README.md#relays). */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_RELAY_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_RELAY_H

/* Returns the static name of the first known relay that any word of the NULL-terminated `command` names, or NULL. The
 * words of a shell's script count too, but the function does not read files. */
const char *relay_find(char *const *command);

#endif
