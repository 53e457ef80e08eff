/* Reads issuers from YAML files (docs/login.md), one in each file. Faults are reported with line and column, as for
 * policies (policy_yaml.h).
 *
 * A pattern for claims or groups is a text, or a prefix and an asterisk. The cluster uses regular expressions
 * (TextRule.pattern), as these files did before 0.3.0. An old file still works, with a note:
 *
 *   in the file      to the cluster
 *   shop/web-*       shop/web-.*
 *   CORP\dba         CORP\\dba
 *   refs/tags/v.*    as it is; note: write refs/tags/v* */
#ifndef LAPSE_CLIENT_POLICY_ISSUER_YAML_H
#define LAPSE_CLIENT_POLICY_ISSUER_YAML_H

#include "client/policy/yaml_keys.h"
#include "proto/policy/issuer.h"

/* An issuer, whose texts belong to the tree of its file. */
struct issuer_file {
    struct yaml_tree *tree;
    struct issuer issuer;
    struct buf notes; /* on old patterns, one a line: "FILE:LINE:COLUMN: ..." */
};

/* INVALID_ARGUMENT with "FILE:LINE:COLUMN: ..."; NOT_FOUND: no such file. `file` is unchanged on failure. */
lapse_result issuer_yaml_read(const char *path, struct issuer_file *file, struct lapse_error *error) LAPSE_MUST_USE;
void issuer_file_free(struct issuer_file *file); /* accepts a zeroed one */

/* Appends the issuer as a file. RESOURCE_EXHAUSTED: at the buffer's bound, or it has more rules than a file may. */
lapse_result issuer_yaml_put(const struct issuer *issuer, struct buf *out) LAPSE_MUST_USE;

#endif
