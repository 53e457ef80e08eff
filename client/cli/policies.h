/* Shared by the policy commands: converts policies between files, the store's form and liblapse's. */
#ifndef LAPSE_CLIENT_CLI_POLICIES_H
#define LAPSE_CLIENT_CLI_POLICIES_H

#include "base/arena.h"
#include "client/cli/cli.h"
#include "client/cli/policy/policy_yaml.h"

/* Converts by way of the canonical bytes. Free with codec_release(&schema_policy, ...). */
lapse_result policy_to_message(const struct policy *policy, struct lapse_policy *message,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* The applied policy of this name; *policy is NULL when there is none. */
lapse_result policy_fetch(struct cli *cli, const char *name, struct policy **policy,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* The policy applied at revision `version`, from the audit. NOT_FOUND: no such version of this policy. */
lapse_result policy_fetch_version(struct cli *cli, const char *name, uint64_t version, struct policy **policy,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Reads operands[from..] as policies; two of one name are refused. */
struct policy_files {
    struct policy_file files[CLI_OPERANDS_MAX];
    uint32_t n;
    struct arena names;
};
lapse_result policy_files_read(const struct cli *cli, int from, struct policy_files *files,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Makes the names canonical, by a list of own domains, or by the cluster's. */
lapse_result policy_files_name(struct policy_files *files, struct slice own, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result policy_files_name_as_there(struct cli *cli, struct policy_files *files,
                                        struct lapse_error *error) LAPSE_MUST_USE;
void policy_files_free(struct policy_files *files);

/* Warns on standard error about names and patterns that match nobody with a role: they may be mistyped. */
lapse_result policy_tell_unmatched(struct cli *cli, const struct policy *policy,
                                   struct lapse_error *error) LAPSE_MUST_USE;

/* The policy's name as a C string, "NAME". */
const char *policy_name(const struct policy *policy, char out[LIMIT_POLICY + 1]);

#endif
