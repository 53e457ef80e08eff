/* lapse issuer: manages the OpenID providers through which people and workloads log in. */
#include <inttypes.h>
#include <stdlib.h>

#include <jansson.h>

#include "base/bom.h"
#include "base/check.h"
#include "base/escaped_output.h"
#include "client/cli/command.h"
#include "client/cli/deny_review.h"
#include "client/cli/issuers.h"
#include "client/cli/lists.h"
#include "client/cli/policy/issuer_yaml.h"
#include "client/cli/side_effects.h"
#include "client/rpc.h"
#include "proto/api/claims.h"

/* --- apply -------------------------------------------------------------------------------------------------------- */

/* Converts an issuer to a message through its canonical encoding, as for policies. */
static lapse_result to_message(const struct issuer *issuer, struct lapse_issuer *message, struct lapse_error *error)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = issuer_encode(issuer, &bytes);
    if (lapse_is_ok(result))
        result = codec_decode(&schema_issuer, buf_slice(&bytes), message, error);
    else
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the issuer exceeds the limit of %u bytes", LIMIT_OBJECT_BYTES);
    buf_free(&bytes);
    return result;
}

static lapse_result check_deny_rules(struct cli *cli, const struct lapse_issuer *issuer, struct lapse_error *error)
{
    struct deny_review review = {0};
    struct buf bytes;
    buf_init(&bytes, SIZE_MAX);
    CHECK(lapse_is_ok(codec_encode(&schema_issuer, issuer, &bytes)));
    deny_review_add(&review, ITEM_ISSUER, slice_str(issuer->name), buf_slice(&bytes));
    lapse_result result = deny_review_load(cli, &review, error);
    if (lapse_is_ok(result))
        result = deny_review_check_issuers(&review, error);
    deny_review_free(&review);
    buf_free(&bytes);
    return result;
}

static int cmd_issuer_apply(struct cli *cli)
{
    struct issuer_file file = {0};
    struct lapse_put_issuer_args args = {.request_id = cli_text(cli, "request-id"),
                                         .expected_version = (uint64_t)cli_number(cli, "expect-version")};
    struct lapse_change done = {0};
    struct lapse_error error;
    char name[LIMIT_POLICY + 1];
    lapse_result result = issuer_yaml_read(cli->operands[0], &file, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    CHECK(slice_to_cstr(file.issuer.name, name, sizeof name));
    result = to_message(&file.issuer, &args.issuer, &error);
    issuer_file_free(&file);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    result = check_deny_rules(cli, &args.issuer, &error);
    if (lapse_is_ok(result) && !cli_given(cli, "yes"))
        result = issuer_try_everywhere(cli, &args.issuer, &error);
    if (lapse_is_ok(result))
        result = lapse_put_issuer(cli->client, &args, cli->timeout_ms, &done, &error);
    codec_release(&schema_issuer, &args.issuer);
    return lapse_is_ok(result) ? output_change(cli, name, "is applied", &done) : cli_fail(&error);
}

/* --- remove, release-name ----------------------------------------------------------------------------------------- */

struct issuer_removal {
    struct cli *cli;
    struct side_effects effects;
    enum lapse_wait wait;
};

static lapse_result remove_account(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct issuer_removal *removal = arg;
    struct cli *cli = removal->cli;
    const struct lapse_account *account = item;
    const struct lapse_remove_args args = {
        .name = account->name, .reason = "its issuer was removed", .wait = removal->wait};
    struct lapse_change done;
    (void)now_ms;
    lapse_result result = lapse_remove_account(cli->client, &args, cli->timeout_ms, &done, error);
    if (lapse_is_ok(result))
        side_effects_add(&removal->effects, &done);
    return result;
}

/* Runs `lapse issuer remove` and `lapse issuer release-name`. */
static int cmd_issuer_remove(struct cli *cli)
{
    struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = cli->operands[0], .reason = cli_text(cli, "reason")};
    char prefix[LIMIT_POLICY + 2]; /* Prefix of the names of this issuer's accounts. */
    const struct lapse_list_objects_args accounts = {
        .page_size = LIMIT_PAGE, .page_token = cli->page_token, .prefix = prefix};
    struct lapse_change done;
    struct lapse_error error;
    struct issuer_removal removal = {cli};
    const bool frees = cli->command == &command_issuer_release_name;
    (void)snprintf(prefix, sizeof prefix, "%.*s ", LIMIT_POLICY, cli->operands[0]);
    if (!lapse_is_ok(side_effects_choose_wait(cli, &removal.wait, &error)))
        return cli_fail(&error);
    args.wait = removal.wait;
    lapse_result result = frees || !cli_given(cli, "accounts")
                              ? lapse_ok()
                              : cli_list_each(cli, &cli_accounts, &accounts, remove_account, &removal, &error);
    if (lapse_is_ok(result))
        result = frees ? lapse_free_name(cli->client, &args, cli->timeout_ms, &done, &error)
                       : lapse_remove_issuer(cli->client, &args, cli->timeout_ms, &done, &error);
    if (lapse_is_ok(result))
        return side_effects_report(cli, &removal.effects, cli->operands[0], frees ? "is released" : "is removed",
                                   &done);
    side_effects_free(&removal.effects);
    return cli_fail(&error);
}

/* --- list --------------------------------------------------------------------------------------------------------- */

static void add_issuer(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_issuer *issuer = item;
    output_table_strings(table, issuer->name, issuer->url, issuer->n_workloads > 0 ? "workloads" : "people", NULL);
    output_table_cell(table, "%" PRIu64, issuer->version);
    output_table_strings(table, output_time(issuer->applied_ms, now_ms).text, issuer->applied_by, NULL);
}

static int cmd_issuer_list(struct cli *cli)
{
    static const char *const titles[] = {"ISSUER", "ADDRESS", "FOR", "VERSION", "APPLIED", "BY"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_ISSUERS, .page_token = cli->page_token};
    return cli_list_print(
        cli, &cli_issuers, &args,
        &(struct cli_table){6, titles, add_issuer, "No issuers are configured, so users cannot log in."});
}

/* --- test --------------------------------------------------------------------------------------------------------- */

static int print_identity(struct cli *cli, const struct issuer_identity *identity)
{
    if (cli_output(cli) == CLI_JSON) {
        json_t *groups = json_array(), *claims = json_array();
        for (uint32_t i = 0; i < identity->n_claims; i++)
            CHECK(json_array_append_new(claims, json_string(identity->claims[i])) == 0);
        for (uint32_t i = 0; i < identity->n_groups; i++)
            CHECK(json_array_append_new(groups, json_string(identity->groups[i])) == 0);
        output_json_line(cli->out, json_pack("{s:s, s:o, s:i, s:o, s:s}", "subject", identity->subject, "groups",
                                             groups, "groups_omitted", (int)identity->groups_omitted, "claims", claims,
                                             "responsible", identity->responsible));
        return CLI_OK;
    }
    output_escaped(cli->out, "%s\n", identity->subject);
    for (uint32_t i = 0; i < identity->n_groups && cli_output(cli) == CLI_TABLE; i++)
        output_escaped(cli->out, "  %s\n", identity->groups[i]);
    for (uint32_t i = 0; i < identity->n_claims && cli_output(cli) == CLI_TABLE; i++)
        output_escaped(cli->out, "  stored claim: %s\n", identity->claims[i]);
    if (identity->responsible[0] != '\0' && cli_output(cli) == CLI_TABLE)
        output_escaped(cli->out, "  responsible: %s\n", identity->responsible);
    if (identity->groups_omitted > 0)
        fprintf(stderr, "lapse: ignored %" PRIu32 " of the groups: their names are invalid, or there are too many\n",
                identity->groups_omitted);
    return CLI_OK;
}

static int cmd_issuer_test(struct cli *cli)
{
    struct issuer_file file = {0};
    struct lapse_error error;
    struct issuer_identity *identity = mem_calloc(1, sizeof *identity);
    lapse_result result = issuer_yaml_read(cli->operands[0], &file, &error);
    FILE *claims_file = lapse_is_ok(result) ? bom_open(cli->operands[1]) : NULL;
    json_error_t problem = {0};
    json_t *token = claims_file != NULL ? json_loadf(claims_file, JSON_REJECT_DUPLICATES, &problem) : NULL;
    if (claims_file != NULL && token == NULL)
        result = lapse_fail(&error, LAPSE_INVALID_ARGUMENT, "%s:%d: the file is not a JSON object of claims: %s",
                            cli->operands[1], problem.line, problem.text);
    if (claims_file != NULL)
        (void)fclose(claims_file);
    if (lapse_is_ok(result) && !json_is_object(token))
        result = lapse_fail(&error, LAPSE_INVALID_ARGUMENT, "%s is not a JSON object of claims", cli->operands[1]);
    if (lapse_is_ok(result)) {
        const struct claims claims = claims_of_json(token);
        result = issuer_identify(&file.issuer, slice_str(cli_text(cli, "domain")), &claims, identity, &error);
    }
    int code = lapse_is_ok(result) ? print_identity(cli, identity) : cli_fail(&error);
    json_decref(token);
    free(identity);
    issuer_file_free(&file);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag issuer_apply_flags[] = {
    {
        .name = "expect-version",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "fail unless the issuer currently has this version",
    },
    {
        .name = "yes",
        .kind = CLI_SWITCH,
        .help = "skip the test of the identity provider, and apply the issuer even if a node cannot use it",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(issuer_apply_examples) = {
    {.what = "configure the company's single sign-on", .text = "lapse issuer apply corp.yaml", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_issuer_apply = {
    .name = "issuer apply",
    .operands = "FILE",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "add or replace an issuer: an OpenID provider through which users or workloads log in",
    .details = "FILE contains the provider's address and specifies which of its tokens to accept; see "
               "docs/guides/single-sign-on.md. The command replaces an issuer with the same name, and existing logins "
               "remain valid. It refuses a change of groups or only_groups that would disable a deny rule.\n\n"
               "First, each node of --endpoints that has a login port tests the provider. It fetches the metadata and "
               "the keys, and checks that the cluster is registered as a client. Requires the operator role.",
    .flags = issuer_apply_flags,
    .examples = issuer_apply_examples,
    .run = cmd_issuer_apply,
    .remote = true,
};

EXAMPLES(issuer_list_examples) = {
    {.what = "list the issuers", .text = "lapse issuer list", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_issuer_list = {
    .name = "issuer list",
    .operands = "",
    .summary = "list the issuers through which users and workloads log in",
    .details = "Requires the operator or auditor role.",
    .examples = issuer_list_examples,
    .run = cmd_issuer_list,
    .remote = true,
    .reads = true,
};

static const struct cli_flag issuer_test_flags[] = {
    {
        .name = "domain",
        .value = "DOMAIN",
        .kind = CLI_TEXT,
        .fallback = "example.org",
        .help = "the cluster's trust domain, for workloads' names",
    },
    END,
};
EXAMPLES(issuer_test_examples) = {
    {
        .what = "show the identity that a token's claims map to",
        .text = "lapse issuer test corp.yaml claims.json",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_issuer_test = {
    .name = "issuer test",
    .operands = "FILE CLAIMS-FILE",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "show the identity that a token would map to, offline",
    .details = "CLAIMS-FILE contains a token's claims, in JSON. The exit code is 2 if the issuer would reject the "
               "token.",
    .flags = issuer_test_flags,
    .examples = issuer_test_examples,
    .run = cmd_issuer_test,
};

EXAMPLES(issuer_remove_examples) = {
    {
        .what = "remove a provider that is no longer used, with its accounts",
        .text = "lapse issuer remove corp --accounts --reason \"another provider\"",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
static const struct cli_flag reason_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
static const struct cli_flag issuer_remove_flags[] = {
    {
        .name = "accounts",
        .kind = CLI_SWITCH,
        .help = "also remove the users' accounts at this issuer, which logs the users out",
    },
    REASON_FLAG,
    REQUEST_ID_FLAG,
    END,
};
const struct cli_command command_issuer_remove = {
    .name = "issuer remove",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "remove an issuer, which disables logins through it",
    .details = "The command fails while workloads are logged in through the issuer, or while users have accounts "
               "there. First move the accounts to another issuer with `lapse account move`, or remove them with "
               "--accounts. Requires the operator role.",
    .flags = issuer_remove_flags,
    .examples = issuer_remove_examples,
    .run = cmd_issuer_remove,
    .remote = true,
};

EXAMPLES(issuer_free_examples) = {
    {
        .what = "release the name clerk1, because its email address was reassigned to a new employee",
        .text = "lapse issuer release-name user:clerk1 --reason \"another person\"",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_issuer_release_name = {
    .name = "issuer release-name",
    .operands = "PRINCIPAL",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "release a user name, so that the next user who logs in with it can claim it",
    .details =
        "Removes all accounts of the name's previous owner, and the record that a certificate has used the name. "
        "Companies reuse names and email addresses, so a "
        "new user with an old name cannot log in until you run this command. First remove all access of the "
        "name, with `lapse offboard` and then `lapse unlock`. While a role, a rule or a grant from the last "
        "hour refers to the name, the new user must be linked with `lapse account add`. Requires the operator "
        "role.",
    .flags = reason_flags,
    .examples = issuer_free_examples,
    .run = cmd_issuer_remove,
    .remote = true,
};
