/* Limits that only client/cli/policy/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_CLI_POLICY_LIMITS_H
#define LAPSE_CLIENT_CLI_POLICY_LIMITS_H

/* Maximum nesting depth of a YAML file. */
#define LIMIT_YAML_DEPTH 8u
/* Maximum number of nodes in a YAML file. */
#define LIMIT_YAML_NODES 32768u
/* Maximum number of keys in one YAML mapping. */
#define LIMIT_YAML_KEYS 64u
/* Maximum number of YAML files in a directory that `lapse apply` reads. */
#define LIMIT_FOLDER_FILES 4096u
/* Maximum depth of subdirectories that `lapse apply` reads. */
#define LIMIT_FOLDER_DEPTH 8u

#endif
