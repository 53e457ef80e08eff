/* Reads issuers from YAML files (docs/guides/single-sign-on.md), one in each file. Faults are reported with line and
 * column, as for policies (policy_yaml.h).
 *
 * A pattern for claims or groups is a literal string, or a prefix followed by an asterisk. The cluster stores it as a
 * regular expression (TextRule.pattern). A file that contains a regular expression is rejected, because reading it
 * literally would silently change which tokens match.
 *
 *   in the file      in the cluster
 *   shop/web-*       shop/web-.*
 *   CORP\dba         CORP\\dba
 *   refs/tags/v.*    rejected */
#ifndef LAPSE_CLIENT_CLI_POLICY_ISSUER_YAML_H
#define LAPSE_CLIENT_CLI_POLICY_ISSUER_YAML_H

#include "base/arena.h"
#include "client/cli/policy/yaml_keys.h"
#include "proto/policy/issuer.h"

/* An issuer and the YAML tree that owns its strings. */
struct issuer_file {
    struct yaml_tree *tree;
    struct issuer issuer;
};

/* Reads an issuer. Returns INVALID_ARGUMENT with "FILE:LINE:COLUMN: ...", or NOT_FOUND if the file is missing. `file`
 * is unchanged on failure. */
lapse_result issuer_yaml_read(const char *path, struct issuer_file *file, struct lapse_error *error) LAPSE_MUST_USE;
void issuer_file_free(struct issuer_file *file); /* Accepts a zeroed struct. */

/* Returns a stored pattern as a file has it, allocated in `arena`, or `pattern` itself if it has no such form. */
struct slice issuer_yaml_pattern(struct slice pattern, struct arena *arena);
/* Appends the issuer as a file. Returns RESOURCE_EXHAUSTED if the buffer is full, or if the issuer has more rules than
 * a file allows. */
lapse_result issuer_yaml_put(const struct issuer *issuer, struct buf *out) LAPSE_MUST_USE;

#endif
