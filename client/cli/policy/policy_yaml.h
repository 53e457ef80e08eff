/* Reads and writes policies as YAML files (lapse-policy(5)), one policy per file.
 *
 *   file --> struct policy --> policy_validate --> canonical bytes --> the cluster
 *     ^            |
 *     +------------+   policy_yaml_put writes an applied policy as a file
 *
 * Every error, including those of policy_validate, is reported with line and column. The only I/O is reading the
 * file. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_YAML_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_YAML_H

#include "client/cli/policy/yaml_keys.h"

/* A policy and the YAML tree that owns its strings and rules. */
struct policy_file {
    struct yaml_tree *tree;
    struct policy policy;
};

/* Reads a policy. Returns INVALID_ARGUMENT with "FILE:LINE:COLUMN: ...", or NOT_FOUND if the file is missing. `file` is
 * unchanged on failure. */
lapse_result policy_yaml_read(const char *path, struct policy_file *file, struct lapse_error *error) LAPSE_MUST_USE;
/* Works like policy_yaml_read for a parsed file. Takes ownership of `tree`, also on failure. */
lapse_result policy_yaml_from_tree(struct yaml_tree *tree, struct policy_file *file,
                                   struct lapse_error *error) LAPSE_MUST_USE;
void policy_file_free(struct policy_file *file); /* Accepts a zeroed struct. */

/* Appends the policy as a file. The fields that the store adds (version, applied by, ...) become a leading comment. */
lapse_result policy_yaml_put(const struct policy *policy, struct buf *out) LAPSE_MUST_USE;

/* The keys of a policy (without "rules") and of a rule. */
extern const struct yaml_key policy_keys[], policy_rule_keys[];

#endif
