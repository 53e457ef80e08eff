/* Limits that only client/integrations/mcp/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_LIMITS_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_LIMITS_H

/* Number of threads with which the MCP gateway requests grants (client/integrations/mcp/access.h). The same number of
 * threads report uses. */
#define LIMIT_MCP_ACCESS_WORKERS 8u
/* Total time for the cluster requests of one MCP gateway job, including the wait for a worker thread. */
#define LIMIT_MCP_ACCESS_CALL_MS 5000u
/* Highest value of access.wait-ms, the time for which a tool call waits for approval. It is below the one-minute
 * timeout of the official MCP clients. */
#define LIMIT_MCP_ACCESS_WAIT_MS 45000u
/* Maximum number of idle AI agents whose grants the MCP gateway caches. When an evicted AI agent returns, the gateway
 * queries the cluster again. */
#define LIMIT_MCP_ACCESS_IDLE_AGENTS 1024u
/* Maximum number of grants that the gateway caches for one AI agent. */
#define LIMIT_MCP_ACCESS_GRANTS 32u
/* Maximum number of tools or other entries in one page of an MCP list for which the gateway queries whether the AI
 * agent may request access. The gateway shows further entries of the page only if the AI agent already has a grant for
 * them. */
#define LIMIT_MCP_ACCESS_LISTED 1024u
/* Maximum number of resources that the arguments of one tool call may name. */
#define LIMIT_MCP_TARGETS 256u
/* The gateway extends the grant of a running call at most this long before the deadline. */
#define LIMIT_MCP_RENEWAL_MS 30000u
/* If a grant that the gateway can request again has less time left, a new call waits for the next grant. */
#define LIMIT_MCP_START_MS 1000u
/* Timeout for each page of the list with which the gateway checks whether the server offers a forbidden tool. */
#define LIMIT_MCP_LOOKUP_MS 10000u
/* Maximum number of pages of that list. If there are more, the tool counts as offered. */
#define LIMIT_MCP_LOOKUP_PAGES 64u
/* Maximum size of a message from an AI agent. It matches the official MCP servers. */
#define LIMIT_MCP_REQUEST_BYTES (4u * 1024 * 1024)
/* Maximum size of a message from an MCP server, which may contain files and images. */
#define LIMIT_MCP_RESULT_BYTES (16u * 1024 * 1024)
/* Maximum number of JSON values and keys in a message from an MCP server. It bounds the time to parse the message. */
#define LIMIT_MCP_RESULT_VALUES 500000u
/* How long one AI agent may occupy the gateway's loop, before it is limited to a quarter of the time. */
#define LIMIT_MCP_BURST_MS 250u
/* Maximum length of an id in an MCP message. */
#define LIMIT_MCP_ID 256u
/* Maximum length of a name in an MCP message. */
#define LIMIT_MCP_NAME 4096u
/* Maximum number of concurrent tool calls of all AI agents. */
#define LIMIT_MCP_CALLS 16384u
/* Maximum number of MCP sessions of all AI agents. */
#define LIMIT_MCP_SESSIONS 16384u
/* Maximum size that the gateway buffers for one AI agent in each of four categories: incomplete requests, requests in
 * progress, incomplete responses and unread responses. */
#define LIMIT_MCP_AGENT_BYTES (64u * 1024 * 1024)
/* Maximum number of unanswered requests from the MCP server to the AI agent in one session. */
#define LIMIT_MCP_SERVER_REQUESTS 64u
/* Time within which the gateway must stop a tool call at the MCP server after the call has lost its access. A
 * revocation waits until the call has stopped. */
#define LIMIT_MCP_STOP_MS 1500u
/* Time from the cancellation of a tool call until the gateway sends SIGTERM to an MCP server that it started. It is
 * part of LIMIT_MCP_STOP_MS. */
#define LIMIT_MCP_CANCEL_MS 100u
/* Time from SIGTERM to SIGKILL for a server that the gateway started. It is part of LIMIT_MCP_STOP_MS. */
#define LIMIT_MCP_TERM_MS 400u
/* Maximum number of MCP servers that one gateway starts, and of gateways on standard input that share one point.id.
 * Each server or gateway consists of several processes. */
#define LIMIT_MCP_SERVERS 256u
/* Number of combinations of grant and resource for which one server process can have completed calls. Above it, the
 * gateway restarts the server as soon as it has no running call. At twice this number, it does not wait. */
#define LIMIT_MCP_RETAINED 512u
/* Time after a server's last call during which the gateway extends the grants of that server's completed calls. */
#define LIMIT_MCP_RETAINED_RENEWAL_MS (5u * 60 * 1000)
/* Replaces server.idle-ms, if that is longer, for a server whose client has closed its stream and sent nothing
 * since. */
#define LIMIT_MCP_DISCONNECTED_MS 10000u
/* Replaces LIMIT_MCP_STOP_MS while an HTTP server has not shown that it has read the call. A busy server could still
 * start the call. */
#define LIMIT_MCP_STOP_UNREAD_MS 5000u
/* Time after which a call at a URL that has lost its access is reported as possibly running, while the gateway still
 * tries to stop it. The gateway confirms revocations in order, so later ones wait for that report. */
#define LIMIT_MCP_REPORT_MS 500u
/* Maximum number of such reported calls whose late result can still resolve the exposure. The guard cannot merge their
 * exposures with final ones, so more could overflow its report. */
#define LIMIT_MCP_RESOLVABLE_CALLS 8u
/* Maximum number of rounds of one tool call that count as a single use of the grant. A new round begins when the server
 * requests more input and the AI agent repeats the call. */
#define LIMIT_MCP_ROUNDS 10u
/* How long the gateway waits for the result of a tool call after the AI agent has cancelled it, or for the AI agent to
 * repeat a call with the input that the server requested. */
#define LIMIT_MCP_CANCELLED_MS 60000u
/* Maximum number of authenticated connections to the gateway's HTTP port. */
#define LIMIT_MCP_CONNECTIONS 16384u
/* Maximum number of unauthenticated connections to the gateway's HTTP port. */
#define LIMIT_MCP_PENDING_CONNECTIONS 1024u
/* Maximum size of the request line and headers of an HTTP request to the gateway. */
#define LIMIT_MCP_HEAD_BYTES (16u * 1024)
/* Time within which an HTTP request to the gateway must arrive completely. It is also the idle timeout between two
 * requests. */
#define LIMIT_MCP_IDLE_MS 75000u
/* Time after which an MCP session without calls and streams is closed. */
#define LIMIT_MCP_SESSION_IDLE_MS (60u * 60 * 1000)

#endif
