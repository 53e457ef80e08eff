/* From a call to the resource and action that it takes. Pure.
 *
 *   tools/call      mcp/SERVER/TOOL                   call    [tool NAME] may add segments from the arguments
 *   prompts/get     mcp/SERVER/@prompts/NAME          get
 *   resources/read  mcp/SERVER/@resources/SCHEME/...  read
 *
 * Each thing has one resource, however it is written: what a server could read as another name is refused. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_MAPPING_H
#define LAPSE_CLIENT_ENFORCE_MCP_MAPPING_H

#include <jansson.h>

#include "base/limits.h"
#include "base/settings.h"

enum mcp_kind { MCP_TOOL, MCP_PROMPT, MCP_RESOURCE };

#define MCP_NAME_MAX 128    /* of a tool or prompt, as the protocol has it */
#define MCP_MAPPINGS_MAX 64 /* sections [tool NAME] */

struct mcp_mapping {
    char tool[MCP_NAME_MAX + 1];
    char below[LIMIT_RESOURCE + 1]; /* a template of what follows the tool's name in the resource; or "" */
    char action[LIMIT_ACTION + 1];
};

struct mcp_mappings {
    uint32_t n;
    struct mcp_mapping items[MCP_MAPPINGS_MAX];
};

/* The sections [tool NAME] of a settings file. */
struct settings_part mcp_mappings_part(struct mcp_mappings *mappings);

struct mcp_target {
    char resource[LIMIT_PATH + 1];
    char action[LIMIT_ACTION + 1];
};

/* What a call with these `params` takes at the server whose resource is `server` ("mcp/files"). INVALID_ARGUMENT says, for
 * a model, what is wrong; `target` then holds anything. */
lapse_result mcp_target_of_call(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                                const json_t *params, struct mcp_target *target,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* The same for an entry of a list. Where the resource depends on arguments, or on the variables of a `uriTemplate`, it is
 * the subtree of them all. False: it can't be called. */
bool mcp_target_of_entry(const struct mcp_mappings *mappings, const char *server, enum mcp_kind kind,
                         const json_t *entry, struct mcp_target *target);

#endif
