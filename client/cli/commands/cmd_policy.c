/* lapse policy: apply, list, show, remove, example. See cmd_policy_check.c for test and diff. */
#include "base/duration.h"
#include "base/escaped_output.h"
#include "client/cli/command.h"

#include <inttypes.h>
#include <string.h>

#include "client/cli/deny_review.h"
#include "client/cli/lists.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/policies.h"
#include "client/cli/policy_change.h"
#include "client/cli/policy_example.h"
#include "client/cli/policy/policy_diff.h"
#include "client/cli/side_effects.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"

/* Maximum size of a policy as a file. */
#define FILE_MAX (256u * 1024)

/* --- apply -------------------------------------------------------------------------------------------------------- */

enum applying { APPLY_NEW, APPLY_CHANGED, APPLY_SAME };

/* Compares with the applied policy. An equal policy is not applied again, so a pipeline can apply all files each
 * time. */
static lapse_result compare_with_applied(struct cli *cli, const struct policy *wanted, enum applying *what,
                                         uint64_t *version, struct lapse_error *error)
{
    char name[LIMIT_POLICY + 1];
    struct policy *there = NULL;
    lapse_result result = policy_fetch(cli, policy_name(wanted, name), &there, error);
    if (!lapse_is_ok(result))
        return result;
    *what = there == NULL ? APPLY_NEW : policy_same(there, wanted) ? APPLY_SAME : APPLY_CHANGED;
    *version = there == NULL ? 0 : there->version;
    policy_free(there);
    return result;
}

static lapse_result send_policy(struct cli *cli, const struct policy *policy, struct lapse_change *change,
                                struct lapse_error *error)
{
    struct lapse_apply_policy_args args = {.request_id = cli_text(cli, "request-id"),
                                           .expected_version = (uint64_t)cli_number(cli, "expect-version")};
    lapse_result result = side_effects_choose_wait(cli, &args.wait, error);
    if (lapse_is_ok(result))
        result = policy_to_message(policy, &args.policy, error);
    if (!lapse_is_ok(result))
        return result;
    result = lapse_apply_policy(cli->client, &args, cli->timeout_ms, change, error);
    codec_release(&schema_policy, &args.policy);
    return result;
}

/* Prints the result for one policy. `version` is the revision at which it was applied, or 0. */
static void print_result(struct cli *cli, const char *name, const char *what, uint64_t version)
{
    if (cli_output(cli) == CLI_JSON) {
        json_t *line = json_pack("{s:s, s:s, s:o}", "policy", name, "result", what, "version", revision_json(version));
        output_json_line(cli->out, line);
    } else if (cli_output(cli) == CLI_ID) {
        output_escaped(cli->out, "%s\n", name);
    } else {
        output_escaped(cli->out, "%s: %s", name, what);
        if (version > 0)
            fprintf(cli->out, ", version %" PRIu64, version);
        fputc('\n', cli->out);
    }
}

/* Applies one policy, and updates `*code` with the outcome of its revocation. */
static lapse_result apply_one(struct cli *cli, const struct policy *policy, int *code, struct lapse_error *error)
{
    static const char *const would[] = {"would be created", "would be changed", "unchanged"};
    static const char *const did[] = {"new", "changed", "unchanged"};
    char name[LIMIT_POLICY + 1];
    struct lapse_change change = {0};
    enum applying what;
    uint64_t version, expected = (uint64_t)cli_number(cli, "expect-version");
    lapse_result result = compare_with_applied(cli, policy, &what, &version, error);
    if (!lapse_is_ok(result))
        return result;
    policy_name(policy, name);
    if (what != APPLY_SAME)
        result = policy_warn_unmatched(cli, policy, error);
    if (!lapse_is_ok(result))
        return result;
    /* If the user expects a version other than the applied one, send even an unchanged policy, so that the cluster
     * rejects it. */
    if (cli_given(cli, "dry-run") || (what == APPLY_SAME && (expected == 0 || expected == version))) {
        print_result(cli, name, cli_given(cli, "dry-run") ? would[what] : did[what], version);
        if (!cli_given(cli, "dry-run"))
            *code = outcome_worst(*code, policy_change_await(cli, policy, false));
        return lapse_ok();
    }
    result = send_policy(cli, policy, &change, error);
    if (!lapse_is_ok(result))
        return result;
    /* If the new version revokes grants, the response has the revision of that revocation. The policy's version is the
     * preceding revision. */
    print_result(cli, name, did[what], change.revision - (change.barrier.id != 0));
    if (change.barrier.id != 0 && side_effects_are_awaited(cli))
        *code = outcome_worst(*code, outcome_of_barrier(cli, change.barrier.id));
    *code = outcome_worst(*code, policy_change_await(cli, policy, true));
    lapse_change_free(&change);
    return result;
}

static lapse_result review_deny_rules(struct cli *cli, const struct policy_files *files, struct deny_review *review,
                                      struct lapse_error *error)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    for (uint32_t i = 0; i < files->n; i++) {
        buf_clear(&bytes);
        /* A policy that is too long is rejected when it is sent. */
        if (lapse_is_ok(policy_encode(&files->files[i].policy, &bytes)))
            deny_review_add(review, ITEM_POLICY, files->files[i].policy.name, buf_slice(&bytes));
    }
    buf_free(&bytes);
    return deny_review_is_needed(review) ? deny_review_load(cli, review, error) : lapse_ok();
}

static int cmd_policy_apply(struct cli *cli)
{
    struct policy_files files;
    struct lapse_error error;
    bool alone = cli_given(cli, "expect-version") || cli_given(cli, "request-id");
    if (alone && cli->n_operands > 1)
        return cli_usage_error(cli, "--expect-version and --request-id require exactly one FILE");
    if (!lapse_is_ok(policy_files_read(cli, 0, &files, &error)))
        return cli_fail(&error);
    int code = CLI_OK;
    json_t *losses = NULL;
    struct deny_review review = {0};
    lapse_result result = policy_files_canonicalize(cli, &files, &error);
    if (lapse_is_ok(result))
        result = review_deny_rules(cli, &files, &review, &error);
    if (lapse_is_ok(result))
        result = policy_files_find_losses(cli, &files, &losses, &error);
    for (uint32_t i = 0; i < files.n && lapse_is_ok(result); i++) {
        if (cli_given(cli, "source"))
            files.files[i].policy.source = slice_str(cli_text(cli, "source"));
        result = apply_one(cli, &files.files[i].policy, &code, &error);
    }
    /* The scope is not limited to these policies, because one may have been the last basis of another's grants. */
    if (lapse_is_ok(result) && !cli_given(cli, "dry-run"))
        code = side_effects_verify(cli, code, NULL);
    if (lapse_is_ok(result))
        policy_change_print_losses(cli, stderr, losses);
    if (lapse_is_ok(result) && deny_review_report(&review) != CLI_OK && !cli_given(cli, "dry-run"))
        code = outcome_worst(code, CLI_INCOMPLETE);
    deny_review_free(&review);
    json_decref(losses);
    policy_files_free(&files);
    return lapse_is_ok(result) ? code : outcome_worst(code, cli_fail(&error));
}

/* --- list and show ------------------------------------------------------------------------------------------------ */

static void add_row(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_policy *policy = item;
    char applied[96] = "at cluster creation";
    /* The cluster's first log entry is written before cluster time exists, so a policy from that entry has no real
     * time. */
    if (policy->applied_ms > 1)
        value_format_time(policy->applied_ms, now_ms, applied, sizeof applied);
    output_table_strings(table, policy->name, NULL);
    output_table_cell(table, "%" PRIu64, policy->version);
    output_table_cell(table, "%" PRIu32, policy->priority);
    output_table_cell(table, "%zu", policy->n_rules);
    output_table_strings(table, policy->revoke_disallowed ? "end" : "keep", applied, policy->applied_by, policy->source,
                         NULL);
}

/* --- The rules under which the caller may request access ---------------------------------------------------------- */

static const char *join_strings(const char *const *items, size_t n, const char *between, const char *none, char *out,
                                size_t size)
{
    if (n == 0)
        return none;
    output_join(items, n, between, out, size);
    return out;
}

/* Writes "1 of group:dba, then 1 of any approver". */
static void format_approval(const struct lapse_policy_rule *rule, char *out, size_t size)
{
    char approvers[300];
    *out = '\0';
    if (rule->deny || rule->n_steps == 0)
        (void)snprintf(out, size, "%s", rule->deny ? "denied" : rule->automatic ? "automatic" : "1 of any approver");
    for (size_t i = 0; !rule->deny && i < rule->n_steps; i++)
        cstr_append(out, size, "%s%" PRIu32 " of %s", i > 0 ? ", then " : "",
                    rule->steps[i].count == 0 ? 1 : rule->steps[i].count,
                    join_strings(rule->steps[i].approvers, rule->steps[i].n_approvers, " or ", "any approver",
                                 approvers, sizeof approvers));
}

static void add_rule(struct output_table *table, const struct lapse_policy *policy,
                     const struct lapse_policy_rule *rule)
{
    char text[600], resources[600], longest[64] = "30d";
    if (rule->max_duration_ms > 0)
        duration_format(rule->max_duration_ms, longest, sizeof longest);
    format_approval(rule, text, sizeof text);
    output_join(rule->resources, rule->n_resources, ",", resources, sizeof resources);
    if (rule->no_wildcards || rule->fallback)
        output_table_cell(table, "%s%s%s", resources, rule->no_wildcards ? " (one at a time)" : "",
                          rule->fallback ? " (unless another rule names it)" : "");
    else
        output_table_words(table, rule->resources, rule->n_resources, "");
    output_table_words(table, rule->actions, rule->n_actions, "any");
    output_table_strings(table, rule->deny ? "" : longest, text, NULL);
    output_table_cell(table, "%s/%s", policy->name, rule->name);
}

static void add_own_rules(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_policy *policy = item;
    (void)now_ms;
    for (size_t i = 0; i < policy->n_rules; i++)
        add_rule(table, policy, &policy->rules[i]);
}

static int list_mine(struct cli *cli)
{
    static const char *const titles[] = {"RESOURCES", "ACTIONS", "MAX DURATION", "APPROVED BY", "POLICY/RULE"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token, .mine = true};
    return cli_list_print(cli, &cli_policies, &args,
                          &(struct cli_table){5, titles, add_own_rules,
                                              "No rule lets you request anything. If the cluster has no policy at all, "
                                              "you may request any access, and one approver decides."});
}

static int cmd_policy_list(struct cli *cli)
{
    static const char *const titles[] = {"POLICY",    "VERSION", "PRIORITY", "RULES",
                                         "ON CHANGE", "APPLIED", "BY",       "SOURCE"};
    const struct lapse_list_objects_args args = {.page_token = cli->page_token};
    if (cli_given(cli, "mine"))
        return list_mine(cli);
    return cli_list_print(
        cli, &cli_policies, &args,
        &(struct cli_table){8, titles, add_row, "No policies: the built-in rule applies, and one approver decides."});
}

static lapse_result show_policy(struct cli *cli, const struct policy *policy, struct lapse_error *error)
{
    struct lapse_policy message;
    struct buf file;
    lapse_result result;
    if (cli_output(cli) == CLI_JSON) {
        result = policy_to_message(policy, &message, error);
        if (!lapse_is_ok(result))
            return result;
        output_json_message(cli->out, &schema_policy, &message);
        codec_release(&schema_policy, &message);
        return result;
    }
    buf_init(&file, FILE_MAX);
    result = policy_yaml_put(policy, &file);
    if (lapse_is_ok(result))
        fwrite(file.data, 1, file.len, cli->out);
    else
        result = lapse_fail(error, LAPSE_INTERNAL, "the policy is longer than %u bytes as a file", FILE_MAX);
    buf_free(&file);
    return result;
}

static int cmd_policy_show(struct cli *cli)
{
    struct policy *policy = NULL;
    struct lapse_error error;
    const char *name = cli->operands[0];
    lapse_result result = cli_given(cli, "version")
                              ? policy_fetch_version(cli, name, (uint64_t)cli_number(cli, "version"), &policy, &error)
                              : policy_fetch(cli, name, &policy, &error);
    if (lapse_is_ok(result) && policy == NULL)
        result = lapse_fail(&error, LAPSE_NOT_FOUND, "there is no policy \"%.64s\"; lapse policy list shows all", name);
    if (lapse_is_ok(result))
        result = show_policy(cli, policy, &error);
    policy_free(policy);
    return lapse_is_ok(result) ? CLI_OK : known_name_fail(cli, &cli_policies, &error);
}

/* --- remove and example ------------------------------------------------------------------------------------------- */

/* Fails for the last policy, whose removal would let every requester request any access and therefore requires
 * --last. */
static lapse_result check_last(struct cli *cli, struct lapse_error *error)
{
    struct lapse_list_objects_args args = {.page_size = 2};
    struct lapse_policy_list list;
    lapse_result result = lapse_list_policies(cli->client, &args, cli->timeout_ms, &list, error);
    if (!lapse_is_ok(result))
        return result;
    if (list.n_policies == 1 && strcmp(list.policies[0].name, cli->operands[0]) == 0)
        result = lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "%.64s is the last policy: without it the built-in rule applies, and every requester may request anything "
            "for up to 30 days, subject to one approval; apply another policy first, or add --last",
            cli->operands[0]);
    lapse_policy_list_free(&list);
    return result;
}

static int cmd_policy_remove(struct cli *cli)
{
    struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = cli->operands[0], .reason = cli_text(cli, "reason")};
    struct lapse_change change;
    struct lapse_error error;
    struct side_effects effects = {0};
    json_t *losses = NULL;
    lapse_result result = cli_given(cli, "last") ? lapse_ok() : check_last(cli, &error);
    if (lapse_is_ok(result))
        result =
            policy_change_find_losses(cli, &(struct policy_change){slice_str(args.name), NULL}, 1, &losses, &error);
    if (lapse_is_ok(result))
        result = side_effects_choose_wait(cli, &args.wait, &error);
    if (lapse_is_ok(result))
        result = lapse_remove_policy(cli->client, &args, cli->timeout_ms, &change, &error);
    if (lapse_is_ok(result)) {
        print_result(cli, cli->operands[0], "removed", 0);
        policy_change_print_losses(cli, stderr, losses);
        side_effects_add(&effects, &change);
    }
    json_decref(losses);
    if (!lapse_is_ok(result))
        return known_name_fail(cli, &cli_policies, &error);
    return side_effects_verify(cli, side_effects_await(cli, &effects), NULL);
}

static int cmd_policy_example(struct cli *cli)
{
    struct lapse_error error;
    if (cli_given(cli, "starter") && cli_given(cli, "tests"))
        return cli_usage_error(cli,
                               "--tests cannot be combined with --starter, because the starter policy has no tests");
    if (cli_given(cli, "starter"))
        return lapse_is_ok(show_policy(cli, &policy_starter, &error)) ? CLI_OK : cli_fail(&error);
    fputs(cli_given(cli, "tests") ? policy_example_tests : policy_example, cli->out);
    return CLI_OK;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag policy_example_flags[] = {
    {.name = "tests", .kind = CLI_SWITCH, .help = "print the tests of the example policy"},
    {.name = "starter", .kind = CLI_SWITCH, .help = "print the restrictive policy that new clusters start with"},
    END,
};
EXAMPLES(policy_example_examples) = {
    {.what = "write an example policy to a file", .text = "lapse policy example >production.yaml", .as = ""},
    {
        .what = "write the tests of the example policy to a file",
        .text = "lapse policy example --tests >production-tests.yaml",
        .as = "",
    },
    {
        .what = "write the starter policy, for a cluster that has no policy yet",
        .text = "lapse policy example --starter >starter.yaml",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_policy_example = {
    .name = "policy example",
    .operands = "",
    .summary = "print an example policy, or its tests",
    .flags = policy_example_flags,
    .examples = policy_example_examples,
    .run = cmd_policy_example,
};

static const struct cli_flag policy_apply_flags[] = {
    {.name = "expect-version", .value = "N", .kind = CLI_NUMBER, .help = "fail unless this is the current version"},
    SOURCE_FLAG,
    {.name = "dry-run", .kind = CLI_SWITCH, .help = "only show what would change"},
    CHANGE_UNTIL_FLAG,
    WAIT_FLAG,
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(policy_apply_examples) = {
    {.what = "show what would change", .text = "lapse policy apply production.yaml --dry-run", .as = OPERATOR},
    {
        .what = "apply a policy from a pipeline; an unchanged policy is skipped",
        .text = "lapse policy apply production.yaml --source policies@1f3c9a2",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_policy_apply = {
    .name = "policy apply",
    .is_stable = true,
    .operands = "FILE...",
    .operands_min = 1,
    .operands_max = CLI_OPERANDS_MAX,
    .summary = "apply policies",
    .details = "Each policy replaces the policy with the same name, as its next version. All files are validated "
               "before the first is applied. A policy that differs from the current version only in its source is "
               "skipped. The command waits until the sessions of all revoked grants are terminated, and has "
               "the exit codes of `lapse revoke`. If an issuer omits the group of a new deny rule, the policy is "
               "applied, and the exit "
               "code is 9. Requires the operator role. lapse-policy(5) describes the file format.",
    .flags = policy_apply_flags,
    .examples = policy_apply_examples,
    .run = cmd_policy_apply,
    .remote = true,
};

static const struct cli_flag policy_list_flags[] = {
    {
        .name = "mine",
        .kind = CLI_SWITCH,
        .help = "list the access that you may request, with the maximum duration and the approvers",
    },
    END,
};
EXAMPLES(policy_list_examples) = {
    {.what = "list the current policies", .text = "lapse policy list", .as = OPERATOR},
    {.what = "list the access that you may request", .text = "lapse policy list --mine", .as = DEV},
    NO_EXAMPLES,
};
const struct cli_command command_policy_list = {
    .name = "policy list",
    .operands = "",
    .summary = "list the current policies, or the access that you may request",
    .details = "Operators, auditors and approvers see all policies. Other users, and any user with --mine, see the "
               "rules that allow their own requests.",
    .flags = policy_list_flags,
    .examples = policy_list_examples,
    .run = cmd_policy_list,
    .remote = true,
    .reads = true,
};

static const struct cli_flag policy_show_flags[] = {
    {
        .name = "version",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "print this version, from the audit log (default: the current version)",
    },
    END,
};
EXAMPLES(policy_show_examples) = {
    {.what = "print a policy as a YAML file", .text = "lapse policy show production", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_policy_show = {
    .name = "policy show",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "print a policy as a file",
    .details = "Requires the operator, auditor or approver role. --version requires the operator or auditor role.",
    .flags = policy_show_flags,
    .examples = policy_show_examples,
    .run = cmd_policy_show,
    .remote = true,
    .reads = true,
};

static const struct cli_flag policy_remove_flags[] = {
    {
        .name = "last",
        .kind = CLI_SWITCH,
        .help = "remove the policy even if it is the last one; the built-in rule then lets requesters request any "
                "access",
    },
    CHANGE_UNTIL_FLAG,
    REASON_FLAG,
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(policy_remove_examples) = {
    {
        .what = "remove the last policy, so that the built-in rule applies again",
        .text = "lapse policy remove production --last --reason \"moved to another cluster\"",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_policy_remove = {
    .name = "policy remove",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "remove a policy",
    .details = "Grants under the policy remain active. Without any policy, the built-in rule applies: every requester "
               "may request any access, and one approver decides. Removing the last policy therefore requires --last. "
               "Requires the operator role.",
    .flags = policy_remove_flags,
    .examples = policy_remove_examples,
    .run = cmd_policy_remove,
    .remote = true,
};
