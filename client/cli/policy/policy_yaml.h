/* Reads and writes policies as YAML files (lapse-policy(5)), one in each file.
 *
 *   file --> struct policy --> policy_validate --> canonical bytes --> the cluster
 *     ^            |
 *     +------------+   policy_yaml_put: what was applied, as a file again
 *
 * Every fault, also of policy_validate, is reported with line and column. Pure except for reading the file. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_YAML_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_YAML_H

#include "client/cli/policy/yaml_keys.h"

/* A policy, whose texts and rules belong to the tree of its file. */
struct policy_file {
    struct yaml_tree *tree;
    struct policy policy;
};

/* INVALID_ARGUMENT with "FILE:LINE:COLUMN: ..."; NOT_FOUND: no such file. `file` is unchanged on failure. */
lapse_result policy_yaml_read(const char *path, struct policy_file *file, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result policy_yaml_parse(struct slice bytes, const char *path, struct policy_file *file,
                               struct lapse_error *error) LAPSE_MUST_USE;
void policy_file_free(struct policy_file *file); /* accepts a zeroed one */

/* Appends the policy as a file, with the store's members (version, applied by, ...) as a comment on top. */
lapse_result policy_yaml_put(const struct policy *policy, struct buf *out) LAPSE_MUST_USE;

/* The keys of a policy (without "rules") and of a rule. */
extern const struct yaml_key policy_keys[], policy_rule_keys[];

#endif
