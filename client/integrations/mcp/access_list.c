/* Filters a server's tools, prompts and resources to those that an AI agent has access to or may request.
 *
 * An entry in a list gives no access. Each call is checked individually, whether or not its tool was listed. */
#include <stdio.h>

#include "base/check.h"
#include "client/integrations/mcp/access_internal.h"
#include "client/integrations/mcp/limits.h"
#include "proto/grant/hash.h"

static void add_item(struct mcp_authz *authz, json_t *entry, const char *resource, const char *action)
{
    struct mcp_listed *listed = &authz->listed[authz->n_listed++];
    listed->entry = entry;
    listed->resource = mem_strdup(resource);
    (void)snprintf(listed->action, sizeof listed->action, "%s", action);
}

void mcp_list_whole_server(struct mcp_authz *authz)
{
    static const char *const usual[] = {"call", "connect", "read", "get"};
    const struct mcp_mappings *mappings = &authz->access->config.mappings;
    char subtree[sizeof authz->access->server + sizeof "/*"];
    (void)snprintf(subtree, sizeof subtree, "%s/*", authz->access->server);
    authz->listed = mem_calloc(ARRAY_LEN(usual) + mappings->n, sizeof *authz->listed);
    for (size_t i = 0; i < ARRAY_LEN(usual) + mappings->n; i++) {
        const char *action = i < ARRAY_LEN(usual) ? usual[i] : mappings->items[i - ARRAY_LEN(usual)].action;
        size_t same = 0;
        while (same < authz->n_listed && strcmp(authz->listed[same].action, action) != 0)
            same++;
        if (same == authz->n_listed)
            add_item(authz, NULL, subtree, action);
    }
}

/* Logs an entry that has no valid resource name, usually once for each name. */
static void log_omitted(struct mcp_access *access, enum mcp_kind kind, const json_t *entry)
{
    const json_t *value = json_object_get(entry, kind != MCP_RESOURCE ? "name" : "uriTemplate");
    char name[MCP_NAME_MAX + 1];
    value = value != NULL ? value : json_object_get(entry, "uri");
    (void)snprintf(name, sizeof name, "%s", json_is_string(value) ? json_string_value(value) : "");
    const uint64_t hash = hash_chain_text(1, slice_str(name));
    uint64_t *logged = &access->logged_names[hash % MCP_LOGGED_NAMES];
    if (*logged != hash)
        log_warn("omitted an entry of the MCP server's list, because its name is invalid or ambiguous",
                 LOG_STR("name", name));
    *logged = hash;
}

struct mcp_authz *mcp_access_list(struct mcp_access *access, const struct mcp_agent *agent, json_t *result,
                                  void (*callback)(void *arg), void *arg)
{
    static const struct {
        const char *key;
        enum mcp_kind kind;
    } lists[] = {
        {"tools", MCP_TOOL}, {"prompts", MCP_PROMPT}, {"resources", MCP_RESOURCE}, {"resourceTemplates", MCP_RESOURCE}};
    struct mcp_authz *authz = mcp_authz_new(access, AUTHZ_FOR_LIST, agent, arg);
    authz->listed_callback = callback;
    authz->result = json_incref(result);
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        json_t *entries = json_object_get(result, lists[i].key);
        if (authz->entries == NULL && json_is_array(entries)) {
            authz->entries = entries;
            authz->kind = lists[i].kind;
        } else { /* Only one list is filtered, so a second list would reach the AI agent unfiltered. */
            (void)json_object_del(result, lists[i].key);
        }
    }
    authz->listed = mem_calloc(json_array_size(authz->entries) + 1, sizeof *authz->listed);
    for (size_t i = 0; i < json_array_size(authz->entries); i++) {
        json_t *entry = json_array_get(authz->entries, i);
        if (!mcp_target_of_entry(&access->config.mappings, access->server, authz->kind, entry, &authz->target))
            log_omitted(access, authz->kind, entry);
        else
            add_item(authz, json_incref(entry), authz->target.resource, authz->target.action);
    }
    (void)json_array_clear(authz->entries);
    return authz;
}

void mcp_list_preview(struct mcp_authz *authz)
{
    const size_t n = authz->n_listed < LIMIT_MCP_ACCESS_LISTED ? authz->n_listed : LIMIT_MCP_ACCESS_LISTED;
    for (size_t done = 0; done < n;) {
        struct lapse_preview_item items[LIMIT_PREVIEW_ITEMS];
        struct lapse_preview preview;
        struct lapse_error error;
        size_t n_items = 0;
        for (; n_items < ARRAY_LEN(items) && done + n_items < n; n_items++)
            items[n_items] = (struct lapse_preview_item){authz->listed[done + n_items].resource,
                                                         authz->listed[done + n_items].action};
        if (!lapse_is_ok(mcp_cluster_preview(authz, items, n_items, &preview, &error)))
            return;
        for (size_t i = 0; i < preview.n_previews; i++, done++) {
            const struct lapse_access_preview *access_preview = &preview.previews[i];
            struct mcp_listed *listed = &authz->listed[done];
            listed->availability = access_preview->availability;
            listed->needs_reason = access_preview->needs_justification ||
                                   access_preview->availability == LAPSE_AVAILABILITY_NEEDS_APPROVAL;
            listed->needs_ticket = access_preview->needs_ticket;
        }
        lapse_preview_free(&preview);
    }
}

static void add_argument(json_t *tool, const char *name, const char *description, bool required)
{
    json_t *schema = json_object_get(tool, "inputSchema");
    if (!json_is_object(json_object_get(schema, "properties")))
        (void)json_object_set_new(schema, "properties", json_object());
    (void)json_object_set_new(json_object_get(schema, "properties"), name,
                              json_pack("{s:s, s:s}", "type", "string", "description", description));
    if (required && !json_is_array(json_object_get(schema, "required")))
        (void)json_object_set_new(schema, "required", json_array());
    if (required)
        (void)json_array_append_new(json_object_get(schema, "required"), json_string(name));
}

static void annotate_entry(const struct mcp_authz *authz, const struct mcp_listed *listed)
{
    static const char *const notes[LAPSE_AVAILABILITY_GRANTED + 1] = {
        [LAPSE_AVAILABILITY_PARTIAL] = "Access depends on the arguments.",
        [LAPSE_AVAILABILITY_NEEDS_APPROVAL] = "A person has to approve access before you can use this.",
        [LAPSE_AVAILABILITY_PENDING] = "Your request for access is waiting for approval."};
    const char *note = notes[listed->availability];
    const char *was = json_string_value(json_object_get(listed->entry, "description"));
    if (note != NULL)
        (void)json_object_set_new(listed->entry, "description",
                                  json_sprintf("%s%s%s", was == NULL ? "" : was, was == NULL ? "" : "\n\n", note));
    if (authz->kind != MCP_TOOL || !authz->requests)
        return;
    /* Add the argument even if there is a grant, because clients cache lists for longer than grants last. */
    add_argument(listed->entry, MCP_REASON_ARGUMENT,
                 "Why you need this call, in one sentence. A person reads it if access has to be requested.",
                 listed->needs_reason);
    if (listed->needs_ticket)
        add_argument(listed->entry, MCP_TICKET_ARGUMENT, "The ticket that you are working on.", true);
}

void mcp_list_finish(struct mcp_authz *authz)
{
    for (struct mcp_listed *listed = authz->listed; listed < ARRAY_END(authz->listed, authz->n_listed); listed++) {
        if (listed->availability < LAPSE_AVAILABILITY_REFUSED || listed->availability > LAPSE_AVAILABILITY_GRANTED) {
            struct lapse_guard_query query = mcp_query_of(&authz->agent, listed->resource, listed->action);
            struct lapse_guard_decision decision;
            char *star = strchr(listed->resource, '*');
            if (star != NULL) /* a grant for the subtree covers this path, too */
                *star = '-';
            query.dry_run = true;
            const bool has = lapse_guard_check(authz->access->point->guard, &query, &decision) ||
                             strcmp(decision.verdict, "USE_REQUIRED") == 0;
            listed->availability = has ? LAPSE_AVAILABILITY_GRANTED : LAPSE_AVAILABILITY_REFUSED;
        }
        const bool takes_request = listed->availability == LAPSE_AVAILABILITY_NEEDS_APPROVAL ||
                                   listed->availability == LAPSE_AVAILABILITY_AUTOMATIC;
        if (listed->availability == LAPSE_AVAILABILITY_REFUSED || (takes_request && !authz->requests))
            continue;
        annotate_entry(authz, listed);
        (void)json_array_append(authz->entries, listed->entry);
    }
    /* The list is specific to this AI agent and this moment, so it must not be cached. */
    if (json_object_get(authz->result, "ttlMs") != NULL || json_object_get(authz->result, "cacheScope") != NULL) {
        (void)json_object_set_new(authz->result, "ttlMs", json_integer(0));
        (void)json_object_set_new(authz->result, "cacheScope", json_string("private"));
    }
}
