/* Limits that only node/identity/scim/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NODE_IDENTITY_SCIM_LIMITS_H
#define LAPSE_NODE_IDENTITY_SCIM_LIMITS_H

/* Maximum length of a SCIM filter or path. */
#define LIMIT_SCIM_FILTER 1024u
/* Maximum number of comparisons and operators in a SCIM filter. */
#define LIMIT_SCIM_FILTER_NODES 64u
/* Maximum nesting depth of a SCIM filter. */
#define LIMIT_SCIM_FILTER_DEPTH 8u
/* Maximum number of operations in one SCIM PATCH request. */
#define LIMIT_SCIM_OPERATIONS 10000u

#endif
