/* Looks up whether the server offers the tool or prompt of a call that the cluster will refuse.
 *
 * A refusal puts the AI agent's task on hold, which is too severe for a mistyped name. The gateway requests the
 * server's list itself, because the AI agent may not have requested it, and because a cached list could be outdated.
 * Only a complete list proves that a name is unknown, so a name counts as offered after any failure. */
#include <strings.h>

#include "base/check.h"
#include "client/integrations/mcp/core_internal.h"
#include "client/integrations/mcp/limits.h"

static bool is_tool_call(const struct mcp_call *call)
{
    return strcmp(call->request.method, "tools/call") == 0;
}

/* Returns the params of a list request. From MCP_VERSION_NEW on, each request must describe its client. */
static json_t *list_params_new(const struct mcp_call *call, json_t *cursor)
{
    static const char *const keys[] = {"io.modelcontextprotocol/protocolVersion", "io.modelcontextprotocol/clientInfo",
                                       "io.modelcontextprotocol/clientCapabilities"};
    const json_t *given = json_object_get(call->request.params, "_meta");
    json_t *meta = call->request.version == NULL ? NULL : json_object();
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        /* json_object_set ignores a NULL value. */
        (void)json_object_set(meta, keys[i], json_object_get(given, keys[i]));
    return json_pack("{s:o*, s:O*}", "_meta", meta, "cursor", cursor);
}

/* Requests one page of the list. Returns false if a limit is reached. */
static bool request_page(struct mcp_call *call, json_t *cursor, uint32_t page)
{
    const char *method = is_tool_call(call) ? "tools/list" : "prompts/list";
    const bool is_new = call->request.version != NULL;
    if (page == LIMIT_MCP_LOOKUP_PAGES || call->session->gone || call->session->core->stopping)
        return false;
    struct mcp_message message = {.json = json_pack("{s:s, s:i, s:s, s:o}", "jsonrpc", "2.0", "id", 0, "method", method,
                                                    "params", list_params_new(call, cursor)),
                                  .form = MCP_REQUEST,
                                  .treatment = MCP_HARMLESS,
                                  .method = method,
                                  .version = is_new ? MCP_VERSION_NEW : NULL,
                                  .weight = call->request.weight +
                                            6 * json_string_length(cursor), /* An escaped byte has six characters. */
                                  .headers = json_pack("{s:O*, s:s*}", "mcp-protocol-version",
                                                       json_object_get(call->request.headers, "mcp-protocol-version"),
                                                       "mcp-method", is_new ? method : NULL)};
    CHECK(message.json != NULL && message.headers != NULL);
    message.id = json_object_get(message.json, "id");
    message.params = json_object_get(message.json, "params");
    struct mcp_call *lookup = mcp_call_send_own(call->session, &call->agent, &message);
    mcp_message_free(&message);
    if (lookup == NULL)
        return false;
    lookup->lookup_for = call->serial;
    lookup->lookup_page = page;
    return true;
}

void mcp_lookup_start(struct mcp_call *call)
{
    if (!request_page(call, NULL, 0))
        mcp_authz_resume(call->authz, true);
}

/* Ignores case, because some servers do. */
static bool contains_name(const json_t *entries, const char *name)
{
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const char *listed = json_string_value(json_object_get(json_array_get(entries, i), "name"));
        if (listed != NULL && strcasecmp(listed, name) == 0)
            return true;
    }
    return false;
}

void mcp_lookup_continue(struct mcp_call *lookup, const json_t *result)
{
    struct mcp_call *call = mcp_core_find_call(lookup->session->core, lookup->lookup_for);
    lookup->lookup_for = 0;
    if (call == NULL)
        return;
    const json_t *entries = json_object_get(result, is_tool_call(call) ? "tools" : "prompts");
    json_t *cursor = json_object_get(result, "nextCursor");
    if (!json_is_array(entries) || contains_name(entries, call->request.name))
        mcp_authz_resume(call->authz, true);
    else if (json_string_length(cursor) == 0)
        mcp_authz_resume(call->authz, false);
    else if (!request_page(call, cursor, lookup->lookup_page + 1))
        mcp_authz_resume(call->authz, true);
}
