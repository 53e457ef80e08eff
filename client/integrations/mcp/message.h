/* Messages of the Model Context Protocol (JSON-RPC 2.0). This module classifies an AI agent's messages, and builds the
 * gateway's own responses. These functions are pure.
 *
 * The gateway never forwards an AI agent's bytes. It parses them strictly and serializes the message again, so the
 * server reads exactly what was checked. Numbers keep their original characters (json_exact.h). */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_MESSAGE_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_MESSAGE_H

#include <jansson.h>

#include "base/bytes.h"
#include "client/integrations/mcp/json_exact.h"

/* The first version without `initialize` and sessions. Earlier versions are called old. */
#define MCP_VERSION_NEW "2026-07-28"
#define MCP_VERSION_OLD "2025-11-25" /* The last protocol version with `initialize` and sessions. */

enum mcp_error_code {
    MCP_PARSE_ERROR = -32700,
    MCP_INVALID_REQUEST = -32600,
    MCP_METHOD_NOT_FOUND = -32601,
    MCP_INVALID_PARAMS = -32602,
    MCP_RESOURCE_NOT_FOUND = -32002,
    MCP_HEADER_MISMATCH = -32020,
    MCP_UNSUPPORTED_VERSION = -32022,
    MCP_ELICITATION_REQUIRED = -32042,
    MCP_REFUSED = -32000 /* Refused by the gateway, for lack of access or at a limit. */
};

enum mcp_form { MCP_REQUEST, MCP_NOTIFICATION, MCP_RESPONSE };

/* How the gateway handles a method. */
enum mcp_treatment {
    MCP_UNKNOWN,   /* An unknown method could have any effect, so a request is refused and a notification is dropped. */
    MCP_HANDSHAKE, /* initialize and server/discover. Unsupported capabilities are removed. */
    MCP_HARMLESS,  /* Forwarded. */
    MCP_LIST,      /* Forwarded. Its result is filtered to what the AI agent has or may request. */
    MCP_LISTEN,    /* A stream that reports changes of lists. */
    MCP_GUARDED,   /* Requires a grant. */
    MCP_CANCEL
};

struct mcp_message {
    json_t *json; /* Owns everything that the other members point to. */
    enum mcp_form form;
    enum mcp_treatment treatment; /* MCP_UNKNOWN for a response */
    json_t *id;                   /* a string or an integer; NULL for a notification */
    const char *method;           /* NULL for a response */
    json_t *params;               /* an object, or NULL */
    const char *name;             /* MCP_GUARDED: the name of the tool or prompt, or the resource's URI */
    const char *version;          /* The protocol version from params._meta; NULL before MCP_VERSION_NEW. */
    size_t weight;                /* Approximate memory use in bytes. */
    /* The headers for the server, by name. A front end with headers sets this, and the message owns it. */
    json_t *headers;
};

/* Parses one message from an AI agent. Returns NULL on success. Otherwise returns the error response, which the caller
 * frees, and leaves `message` unchanged. It rejects batches, duplicate keys, members that the protocol does not define,
 * names with control characters, and unknown versions. */
json_t *mcp_message_parse(struct slice text, struct mcp_message *message);
/* Accepts a zeroed struct. */
void mcp_message_free(struct mcp_message *message);

/* Returns an upper bound of the number of values and keys in a message, without parsing it. */
size_t mcp_message_count_values(struct slice text);
/* Parses one message from a server, less strictly than an AI agent's message. The last of duplicate keys wins, and a
 * lone surrogate becomes U+FFFD. Returns NULL if the message is not a JSON object. The caller frees the result. */
json_t *mcp_message_read(struct slice text);

/* Returns a static copy of `version` if the gateway supports it, and otherwise NULL. Accepts NULL. */
const char *mcp_version_find(const char *version);
/* Removes the features that the gateway refuses from the capabilities of an AI agent or a server. Accepts NULL. */
void mcp_capabilities_trim(json_t *capabilities);

/* Creates an error response, which the caller frees. `id` is borrowed, and is NULL if it is unknown. */
json_t *mcp_error_new(json_t *id, enum mcp_error_code code, const char *format, ...) LAPSE_PRINTF(3, 4);
/* Creates a tool result with isError, which a model reads. The caller frees it. */
json_t *mcp_tool_error_new(json_t *id, const char *text);

#endif
