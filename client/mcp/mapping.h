/* From a call to the resource and action that it takes. Pure.
 *
 *   tools/call      mcp/SERVER/TOOL                   call    [tool NAME] may add segments from the arguments
 *   prompts/get     mcp/SERVER/@prompts/NAME          get
 *   resources/read  mcp/SERVER/@resources/SCHEME/...  read
 */
#ifndef LAPSE_CLIENT_MCP_MAPPING_H
#define LAPSE_CLIENT_MCP_MAPPING_H

#include "base/limits.h"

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

#endif
