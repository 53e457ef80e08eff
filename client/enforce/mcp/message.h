/* Messages of the Model Context Protocol (JSON-RPC 2.0): what an agent's message is, and the answers that the gateway
 * makes itself. Pure.
 *
 * The gateway never passes an agent's bytes on. It parses them strictly and writes the message anew, so the server reads
 * what was checked. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_MESSAGE_H
#define LAPSE_CLIENT_ENFORCE_MCP_MESSAGE_H

#include <jansson.h>

#include "base/bytes.h"

/* The first version without `initialize` and sessions. Those before it are called old. */
#define MCP_VERSION_NEW "2026-07-28"
#define MCP_VERSION_OLD "2025-11-25" /* the last of them */

enum mcp_error_code {
    MCP_PARSE_ERROR = -32700,
    MCP_INVALID_REQUEST = -32600,
    MCP_METHOD_NOT_FOUND = -32601,
    MCP_INVALID_PARAMS = -32602,
    MCP_INTERNAL_ERROR = -32603,
    MCP_HEADER_MISMATCH = -32020,
    MCP_UNSUPPORTED_VERSION = -32022,
    MCP_REFUSED = -32000 /* by the gateway: no access, or a limit */
};

enum mcp_form { MCP_REQUEST, MCP_NOTIFICATION, MCP_RESPONSE };

/* What the gateway does with a method. */
enum mcp_treatment {
    MCP_UNKNOWN,  /* it could act: a request is refused, a notification is dropped */
    MCP_GREETING, /* initialize, server/discover: capabilities that the gateway refuses are taken out */
    MCP_HARMLESS, /* passes */
    MCP_LIST,     /* passes; its result shows what this agent has or may ask for */
    MCP_LISTEN,   /* a stream that says when lists change */
    MCP_GUARDED,  /* needs a grant */
    MCP_CANCEL
};

struct mcp_message {
    json_t *json; /* owns all that the other members point to */
    enum mcp_form form;
    enum mcp_treatment treatment; /* MCP_UNKNOWN for a response */
    json_t *id;                   /* a string or an integer; NULL for a notification */
    const char *method;           /* NULL for a response */
    json_t *params;               /* an object, or NULL */
    const char *name;             /* MCP_GUARDED: of the tool or prompt, or the resource's URI */
    const char *version;          /* from params._meta; NULL: an old version */
    size_t weight;                /* about how many bytes of memory it takes */
    /* Set by a front that has headers, and owned by the message: those that go on to the server, by their names. */
    json_t *headers;
};

/* Reads one message of an agent. Returns NULL, or the error to answer with, which the caller frees; `message` is
 * untouched then. Refused are: batches, a key that stands twice, members that the protocol doesn't have, a name with a
 * control character, and versions that the gateway doesn't know. */
json_t *mcp_message_parse(struct slice text, struct mcp_message *message);
/* Accepts a zeroed struct. */
void mcp_message_free(struct mcp_message *message);

/* Reads one message of a server, which is trusted more: of a key that stands twice the last counts, and half a surrogate
 * pair becomes U+FFFD. NULL: it isn't a JSON object. The caller frees it. */
json_t *mcp_message_read(struct slice text);

/* The same text, but static, if the gateway knows this version; otherwise NULL. Accepts NULL. */
const char *mcp_version_find(const char *version);
/* Takes what the gateway refuses out of the capabilities of an agent or a server. Accepts NULL. */
void mcp_capabilities_trim(json_t *capabilities);

/* Appends the message as one line, without the newline. RESOURCE_EXHAUSTED: `out` is full, and has a part of it. */
lapse_result mcp_message_write(const json_t *message, struct buf *out) LAPSE_MUST_USE;

/* New answers, which the caller frees. `id` is borrowed; NULL: it isn't known. */
json_t *mcp_error_new(json_t *id, enum mcp_error_code code, const char *format, ...) LAPSE_PRINTF(3, 4);
/* A tool's result with isError, which a model reads. */
json_t *mcp_tool_error_new(json_t *id, const char *text);

#endif
