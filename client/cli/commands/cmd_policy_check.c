/* lapse policy test (offline: expected decisions) and lapse policy diff (what a change would do). */
#include "client/cli/command.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/cli/output.h"
#include "client/cli/policies.h"
#include "client/cli/policy_change.h"
#include "client/cli/policy/policy_diff.h"
#include "client/cli/policy/policy_test.h"
#include "client/audit/records/record_source.h"
#include "client/rpc.h"

#define DIFF_MAX (512u * 1024)

/* --- test --------------------------------------------------------------------------------------------------------- */

struct testing {
    struct policy_files files;
    const struct policy *policies[CLI_OPERANDS_MAX];
    struct policy_tests tests;
    uint32_t passed, failed;
};

static void outcome_print(struct cli *cli, const struct testing *testing, const struct policy_test *test,
                          const struct policy_outcome *outcome)
{
    if (cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out,
                         json_pack("{s:s, s:b, s:s, s:i}", "test", (const char *)test->name.data, "passed",
                                   outcome->as_expected, "verdict", outcome->verdict, "line", (int)test->at->line));
        return;
    }
    if (outcome->as_expected && !cli_given(cli, "verbose"))
        return;
    output_escaped(cli->out, "%s:%" PRIu32 ": %s: ", yaml_file(testing->tests.tree), test->at->line,
                   outcome->as_expected ? "ok" : "FAILED");
    output_escaped(cli->out, "%s: %s\n", (const char *)test->name.data, outcome->verdict);
}

static void tests_run(struct cli *cli, struct testing *testing)
{
    bool reached[CLI_OPERANDS_MAX][LIMIT_RULES_PER_POLICY] = {{false}};
    for (uint32_t i = 0; i < testing->tests.n; i++) {
        struct policy_outcome outcome;
        policy_test_run(&testing->tests.tests[i], testing->policies, testing->files.n, &outcome);
        for (uint32_t k = 0; k < testing->files.n && outcome.got != POLICY_DENY; k++)
            if (testing->policies[k] == outcome.decision.policy)
                reached[k][outcome.decision.rule - outcome.decision.policy->rules] = true;
        outcome_print(cli, testing, &testing->tests.tests[i], &outcome);
        testing->passed += outcome.as_expected;
        testing->failed += !outcome.as_expected;
    }
    if (cli_output(cli) == CLI_JSON)
        return;
    for (uint32_t i = 0; i < testing->files.n; i++)
        for (uint32_t j = 0; j < testing->policies[i]->n_rules; j++) {
            const struct policy_rule *rule = &testing->policies[i]->rules[j];
            if (!rule->deny && !reached[i][j])
                output_escaped(cli->out, "note: no test covers the rule %.*s/%.*s\n",
                               (int)testing->policies[i]->name.len, (const char *)testing->policies[i]->name.data,
                               (int)rule->name.len, (const char *)rule->name.data);
        }
    fprintf(cli->out, "%" PRIu32 " passed, %" PRIu32 " failed\n", testing->passed, testing->failed);
}

/* Canonicalizes names, using the local domains that the test file lists. */
static lapse_result testing_name(struct testing *testing, struct lapse_error *error)
{
    const struct policy_patterns *domains = &testing->tests.domains;
    struct buf own;
    buf_init(&own, LIMIT_MESSAGE_OUT);
    for (uint32_t i = 0; i < domains->n; i++)
        CHECK(lapse_is_ok(buf_printf(&own, "%s%.*s", i > 0 ? " " : "", (int)domains->items[i].len,
                                     (const char *)domains->items[i].data)));
    lapse_result result = policy_files_name(&testing->files, buf_slice(&own), error);
    for (uint32_t i = 0; i < testing->tests.n && lapse_is_ok(result); i++)
        result = policy_case_name(&testing->tests.tests[i].request, buf_slice(&own), &testing->files.names, error);
    buf_free(&own);
    return result;
}

static int cmd_policy_test(struct cli *cli)
{
    struct testing testing = {.passed = 0};
    struct lapse_error error;
    lapse_result result = policy_files_read(cli, 1, &testing.files, &error);
    for (uint32_t i = 0; lapse_is_ok(result) && i < testing.files.n; i++)
        testing.policies[i] = &testing.files.files[i].policy;
    if (lapse_is_ok(result))
        result = policies_sort(testing.policies, testing.files.n, &error);
    if (lapse_is_ok(result))
        result = policy_tests_read(cli->operands[0], &testing.tests, &error);
    if (lapse_is_ok(result))
        result = testing_name(&testing, &error);
    if (lapse_is_ok(result))
        tests_run(cli, &testing);
    policy_tests_free(&testing.tests);
    policy_files_free(&testing.files);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    return testing.failed == 0 ? CLI_OK : CLI_ERROR;
}

/* --- diff --------------------------------------------------------------------------------------------------------- */

/* The comparison of one policy with the applied one. */
struct comparison {
    struct cli *cli;
    const struct policy *after;
    struct buf lines;
    uint64_t version; /* Version of the applied policy; 0: none. */
    uint64_t grants, affected;
    struct output_table *table;
    json_t *list;
    json_t *losses; /* The requests that are allowed now, but would be denied after applying all the files. */
};

static void affected_add(struct comparison *comparison, const struct lapse_grant *grant, enum policy_effect effect)
{
    static const char *const names[] = {"STAYS", "OUTLIVES", "ENDS"};
    struct output_table *table = comparison->table;
    comparison->affected++;
    if (cli_output(comparison->cli) == CLI_JSON) {
        json_array_append_new(comparison->list, json_pack("{s:s, s:o}", "fate", names[effect], "grant",
                                                          message_json(&schema_grant, grant)));
        return;
    }
    output_table_strings(table, grant->id, lapse_grant_state_name(grant->state), grant->subject, grant->resource,
                         policy_effect_description(effect, grant), NULL);
}

static void compare_grant(void *arg, const struct lapse_grant *grant)
{
    struct comparison *comparison = arg;
    enum policy_effect effect = policy_effect_of(comparison->after, grant);
    comparison->grants++;
    if (effect != POLICY_STAYS)
        affected_add(comparison, grant, effect);
}

static void comparison_json(struct comparison *comparison, const char *name)
{
    json_t *line =
        json_pack("{s:s, s:o, s:b, s:s%, s:I, s:O, s:O}", "policy", name, "version", revision_json(comparison->version),
                  "changed", comparison->lines.len > 0, "diff",
                  comparison->lines.len > 0 ? (const char *)comparison->lines.data : "", comparison->lines.len,
                  "grants", (json_int_t)comparison->grants, "affected", comparison->list, "losses", comparison->losses);
    output_json_line(comparison->cli->out, line);
}

static void comparison_print(struct comparison *comparison, const char *name, bool first)
{
    FILE *out = comparison->cli->out;
    if (comparison->version == 0)
        output_escaped(out, "%s: new\n", name);
    else
        output_escaped(out, "%s: %s version %" PRIu64 "\n", name,
                       comparison->lines.len == 0 ? "nothing differs from" : "compared with", comparison->version);
    if (comparison->lines.len > 0)
        fwrite(comparison->lines.data, 1, comparison->lines.len, out);
    if (first)
        fprintf(out, "The cluster has no policy yet. After the first policy is applied, every request needs a rule "
                     "that allows it.\n");
    if (comparison->version != 0)
        fprintf(out, "%" PRIu64 " live grants and requests under it, %" PRIu64 " that it would not allow%s\n",
                comparison->grants, comparison->affected, comparison->affected == 0 ? "" : ":");
    if (comparison->affected > 0)
        output_table_print(comparison->table, out, "");
}

static lapse_result comparison_create(struct comparison *comparison, const char *name, struct lapse_error *error)
{
    struct policy *before = NULL;
    lapse_result result = policy_fetch(comparison->cli, name, &before, error);
    if (!lapse_is_ok(result))
        return result;
    comparison->version = before == NULL ? 0 : before->version;
    result = policy_diff_put(before, comparison->after, &comparison->lines);
    policy_free(before);
    if (!lapse_is_ok(result))
        return lapse_fail(error, LAPSE_INTERNAL, "the differences are longer than %u bytes", DIFF_MAX);
    static const enum lapse_grant_state live[] = {LAPSE_STATE_PENDING, LAPSE_STATE_APPROVED, LAPSE_STATE_ACTIVE};
    const struct lapse_filter filter = {.policy = name, .states = live, .n_states = ARRAY_LEN(live)};
    return record_source_grants(comparison->cli->client, comparison->cli->timeout_ms, &filter, compare_grant,
                                comparison, NULL, error);
}

static lapse_result diff_one(struct cli *cli, const struct policy *after, bool first, json_t *losses,
                             struct lapse_error *error)
{
    static const char *const titles[] = {"GRANT", "STATE", "SUBJECT", "RESOURCE", "WHAT HAPPENS"};
    struct comparison comparison = {
        .cli = cli, .after = after, .table = output_table_new(5, titles), .list = json_array(), .losses = losses};
    char name[LIMIT_POLICY + 1];
    buf_init(&comparison.lines, DIFF_MAX);
    lapse_result result = comparison_create(&comparison, policy_name(after, name), error);
    if (lapse_is_ok(result) && cli_output(cli) == CLI_JSON)
        comparison_json(&comparison, name);
    else if (lapse_is_ok(result))
        comparison_print(&comparison, name, first);
    buf_free(&comparison.lines);
    output_table_free(comparison.table);
    json_decref(comparison.list);
    return result;
}

static int cmd_policy_diff(struct cli *cli)
{
    struct policy_files files;
    struct lapse_error error;
    const struct lapse_list_objects_args one = {.page_size = 1};
    struct lapse_policy_list list = {0};
    if (!lapse_is_ok(policy_files_read(cli, 0, &files, &error)))
        return cli_fail(&error);
    lapse_result result = policy_files_canonicalize(cli, &files, &error);
    if (lapse_is_ok(result))
        result = lapse_list_policies(cli->client, &one, cli->timeout_ms, &list, &error);
    bool any = list.n_policies > 0;
    if (lapse_is_ok(result))
        lapse_policy_list_free(&list);
    json_t *losses = NULL;
    if (lapse_is_ok(result))
        result = policy_files_find_losses(cli, &files, &losses, &error);
    for (uint32_t i = 0; i < files.n && lapse_is_ok(result); i++)
        result = diff_one(cli, &files.files[i].policy, !any && i == 0, losses, &error);
    if (lapse_is_ok(result))
        policy_change_print_losses(cli, cli->out, losses);
    json_decref(losses);
    policy_files_free(&files);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag policy_test_flags[] = {
    {.name = "verbose", .kind = CLI_SWITCH, .help = "also show the tests that passed"},
    END,
};
EXAMPLES(policy_test_examples) = {
    {
        .what = "test the policies in the CI pipeline of their repository",
        .text = "lapse policy test production-tests.yaml production.yaml",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_policy_test = {
    .name = "policy test",
    .operands = "TESTS-FILE POLICY-FILE...",
    .operands_min = 2,
    .operands_max = CLI_OPERANDS_MAX,
    .summary = "check policies against expected decisions, offline",
    .details = "Prints the tests that failed, and exits with code 1 if there are any. The command evaluates requests "
               "with the same code as the cluster. lapse-policy(5) describes both file formats.",
    .flags = policy_test_flags,
    .examples = policy_test_examples,
    .run = cmd_policy_test,
};

EXAMPLES(policy_diff_examples) = {
    {.what = "review a policy before applying it", .text = "lapse policy diff production.yaml", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_policy_diff = {
    .name = "policy diff",
    .operands = "FILE...",
    .operands_min = 1,
    .operands_max = CLI_OPERANDS_MAX,
    .summary = "show what applying policies would change, and which live grants it affects",
    .details = "Compares the files with the current policies, and checks each live grant and pending request against "
               "the files. It also lists the requesters who lose the right to request access. Both checks ignore "
               "limits and eligibility.",
    .examples = policy_diff_examples,
    .run = cmd_policy_diff,
    .remote = true,
};
