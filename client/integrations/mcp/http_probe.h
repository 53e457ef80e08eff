/* Probes an MCP server that has a URL, independently of any AI agent's call. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_PROBE_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_HTTP_PROBE_H

#include "client/integrations/mcp/config.h"

enum http_probe_kind {
    HTTP_PROBE_CONNECT, /* Opens a connection, including TLS, and sends no request. */
    HTTP_PROBE_PING
};

struct http_probe_result {
    long status;         /* The HTTP status, or 0 if there was no response. */
    const char *failure; /* A static string if the server was not reached or did not respond, otherwise NULL. */
};

/* Sends one probe, and blocks for up to 3 s. `secret` is a header line, or NULL. It reads only the members of `config`
 * that no reload changes, so any thread may call it. */
struct http_probe_result http_probe_send(const struct mcp_config *config, enum http_probe_kind kind,
                                         const char *secret);

/* Determines whether the server accepts the gateway's calls. While calls succeed, it only connects periodically. After
 * a call or a probe has failed, it sends pings with the secret until the server accepts one. Call these functions on
 * the loop. */
struct http_readiness;
/* Borrows both arguments. */
struct http_readiness *http_readiness_new(uv_loop_t *loop, const struct mcp_config *config);
/* Starts a probe if one is due. Copies `secret`, which has a NUL-terminated header line or is empty. */
void http_readiness_tick(struct http_readiness *readiness, const struct buf *secret);
void http_readiness_note_failed_call(struct http_readiness *readiness);
void http_readiness_add_problems(const struct http_readiness *readiness, struct point_problems *problems);
/* Call it after the loop has finished, which includes any probe in flight. */
void http_readiness_free(struct http_readiness *readiness);

#endif
