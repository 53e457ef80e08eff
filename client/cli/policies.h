/* Shared by the policy commands: converts policies between files, the store's form and liblapse's. */
#ifndef LAPSE_CLIENT_CLI_POLICIES_H
#define LAPSE_CLIENT_CLI_POLICIES_H

#include "base/arena.h"
#include "client/cli/cli.h"
#include "client/cli/policy/policy_yaml.h"

/* Converts a policy to a message through its canonical encoding. Free it with codec_release(&schema_policy, ...). */
lapse_result policy_to_message(const struct policy *policy, struct lapse_policy *message,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Converts a message to a policy through its canonical encoding. Free it with policy_free. */
lapse_result policy_from_message(const struct lapse_policy *message, struct policy **policy,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Fetches the applied policy with this name. Sets `*policy` to NULL if there is none. */
lapse_result policy_fetch(struct cli *cli, const char *name, struct policy **policy,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Fetches the policy that was applied at revision `version` from the audit log. Returns NOT_FOUND if the policy has no
 * such version. */
lapse_result policy_fetch_version(struct cli *cli, const char *name, uint64_t version, struct policy **policy,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* The policies that policy_files_read reads from operands[from..]. Duplicate policy names are rejected. */
struct policy_files {
    struct policy_file files[CLI_OPERANDS_MAX];
    uint32_t n;
    struct arena names;
};
lapse_result policy_files_read(const struct cli *cli, int from, struct policy_files *files,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Canonicalizes the names in the policies, using the local domains `own`. */
lapse_result policy_files_name(struct policy_files *files, struct slice own, struct lapse_error *error) LAPSE_MUST_USE;
/* Like policy_files_name, using the cluster's local domains. */
lapse_result policy_files_canonicalize(struct cli *cli, struct policy_files *files,
                                       struct lapse_error *error) LAPSE_MUST_USE;
void policy_files_free(struct policy_files *files);

/* Warns on standard error about names and patterns that match no principal with a role, because they may be
 * mistyped. */
lapse_result policy_warn_unmatched(struct cli *cli, const struct policy *policy,
                                   struct lapse_error *error) LAPSE_MUST_USE;

/* Copies the policy's name to `out` as a C string, and returns it. */
const char *policy_name(const struct policy *policy, char out[LIMIT_POLICY + 1]);

#endif
