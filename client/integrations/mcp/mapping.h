/* Maps a call to the resources and action that it requires. These functions are pure.
 *
 *   tools/call      mcp/SERVER/TOOL                   call    [tool NAME] may add segments from the arguments
 *   prompts/get     mcp/SERVER/@prompts/NAME          get
 *   resources/read  mcp/SERVER/@resources/SCHEME/...  read
 *
 * Each tool, prompt or URI maps to one resource, however its name is spelled. A spelling that a server could read as
 * another name is rejected. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_MAPPING_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_MAPPING_H

#include <jansson.h>

#include "base/limits.h"
#include "base/settings.h"

enum mcp_kind { MCP_TOOL, MCP_PROMPT, MCP_RESOURCE };

#define MCP_NAME_MAX 128    /* The protocol's limit for the name of a tool or prompt. */
#define MCP_MAPPINGS_MAX 64 /* Maximum number of [tool NAME] sections. */

struct mcp_mapping {
    char tool[MCP_NAME_MAX + 1];
    char below[LIMIT_PATH + 1]; /* Templates for the suffixes after the tool's name, separated by newlines, or "". */
    char action[LIMIT_ACTION + 1];
};

struct mcp_mappings {
    uint32_t n;
    struct mcp_mapping items[MCP_MAPPINGS_MAX];
};

/* Returns the part of a settings file for the [tool NAME] sections. */
struct settings_part mcp_mappings_part(struct mcp_mappings *mappings);

struct mcp_target {
    char resource[LIMIT_PATH + 1];
    char action[LIMIT_ACTION + 1];
};

/* The distinct targets of one call, which needs access to all of them. */
struct mcp_targets {
    struct mcp_target *items;
    uint32_t n, capacity;
};

/* Determines the targets of a call with these `params`, on the server whose resource is `server` ("mcp/files"). There
 * are 1 to LIMIT_MCP_TARGETS of them. On INVALID_ARGUMENT, the message is written for a model. The caller frees
 * `targets->items` in either case. */
lapse_result mcp_targets_of_call(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                                 const json_t *params, struct mcp_targets *targets,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Like mcp_targets_of_call, for an entry of a list. If the resource depends on arguments or on the variables of a
 * `uriTemplate`, the target is the subtree of all possibilities. Returns false if the entry cannot be called. */
bool mcp_target_of_entry(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                         const json_t *entry, struct mcp_target *target);

#endif
