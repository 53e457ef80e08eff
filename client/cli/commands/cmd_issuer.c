/* lapse issuer: manages the OpenID providers through which people and workloads log in. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "base/check.h"
#include "client/cli/command.h"
#include "client/cli/issuers.h"
#include "client/cli/lists.h"
#include "client/cli/policy/issuer_yaml.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"
#include "proto/api/claims.h"

/* ---- apply */

/* Converts an issuer to a message through its canonical encoding, as for policies. */
static lapse_result to_message(const struct issuer *issuer, struct lapse_issuer *message, struct lapse_error *error)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = issuer_encode(issuer, &bytes);
    if (lapse_is_ok(result))
        result = codec_decode(&schema_issuer, buf_slice(&bytes), message, error);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the issuer is longer than %u bytes", LIMIT_OBJECT_BYTES);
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
    if (!cli_given(cli, "yes"))
        result = issuer_try_everywhere(cli, &args.issuer, &error);
    if (lapse_is_ok(result))
        result = lapse_put_issuer(cli->client, &args, cli->timeout_ms, &done, &error);
    codec_release(&schema_issuer, &args.issuer);
    return lapse_is_ok(result) ? output_change(cli, name, "is applied", &done) : cli_fail(&error);
}

/* ---- remove, release-name */

static lapse_result remove_account(void *cli_, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct cli *cli = cli_;
    const struct lapse_account *account = item;
    const struct lapse_remove_args args = {.name = account->name, .reason = "its issuer is removed"};
    struct lapse_change done;
    (void)now_ms;
    lapse_result result = lapse_remove_account(cli->client, &args, cli->timeout_ms, &done, error);
    if (lapse_is_ok(result))
        lapse_change_free(&done);
    return result;
}

/* Runs `lapse issuer remove` and `lapse issuer release-name`. */
static int cmd_issuer_remove(struct cli *cli)
{
    const struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = cli->operands[0], .reason = cli_text(cli, "reason")};
    char prefix[LIMIT_POLICY + 2]; /* Prefix of its accounts' names. */
    const struct lapse_list_objects_args accounts = {
        .page_size = LIMIT_PAGE, .page_token = cli->page_token, .prefix = prefix};
    struct lapse_change done;
    struct lapse_error error;
    const bool frees = cli->command == &command_issuer_release_name;
    (void)snprintf(prefix, sizeof prefix, "%.*s ", LIMIT_POLICY, cli->operands[0]);
    lapse_result result = frees || !cli_given(cli, "accounts")
                              ? lapse_ok()
                              : cli_list_each(cli, &cli_accounts, &accounts, remove_account, cli, &error);
    if (lapse_is_ok(result))
        result = frees ? lapse_free_name(cli->client, &args, cli->timeout_ms, &done, &error)
                       : lapse_remove_issuer(cli->client, &args, cli->timeout_ms, &done, &error);
    return lapse_is_ok(result) ? output_change(cli, cli->operands[0], frees ? "is free" : "is removed", &done)
                               : cli_fail(&error);
}

/* ---- list */

static void add_issuer(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_issuer *issuer = item;
    char applied[96];
    value_format_time(issuer->applied_ms, now_ms, applied, sizeof applied);
    output_table_texts(table, issuer->name, issuer->url, issuer->n_workloads > 0 ? "workloads" : "people", NULL);
    output_table_cell(table, "%" PRIu64, issuer->version);
    output_table_texts(table, applied, issuer->applied_by, NULL);
}

static int cmd_issuer_list(struct cli *cli)
{
    static const char *const titles[] = {"ISSUER", "ADDRESS", "FOR", "VERSION", "APPLIED", "BY"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_ISSUERS, .page_token = cli->page_token};
    return cli_list_print(cli, &cli_issuers, &args,
                          &(struct cli_table){6, titles, add_issuer, "No issuers: nobody can log in."});
}

/* ---- test */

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
    fprintf(cli->out, "%s\n", identity->subject);
    for (uint32_t i = 0; i < identity->n_groups && cli_output(cli) == CLI_TABLE; i++)
        fprintf(cli->out, "  %s\n", identity->groups[i]);
    for (uint32_t i = 0; i < identity->n_claims && cli_output(cli) == CLI_TABLE; i++)
        fprintf(cli->out, "  keeps %s\n", identity->claims[i]);
    if (identity->responsible[0] != '\0' && cli_output(cli) == CLI_TABLE)
        fprintf(cli->out, "  responsible: %s\n", identity->responsible);
    if (identity->groups_omitted > 0)
        fprintf(stderr,
                "lapse: %" PRIu32 " groups are left out: their names are not valid here, or there are too many\n",
                identity->groups_omitted);
    return CLI_OK;
}

static int cmd_issuer_test(struct cli *cli)
{
    struct issuer_file file = {0};
    struct lapse_error error;
    struct issuer_identity *identity = mem_calloc(1, sizeof *identity);
    json_error_t fault;
    lapse_result result = issuer_yaml_read(cli->operands[0], &file, &error);
    json_t *token = lapse_is_ok(result) ? json_load_file(cli->operands[1], 0, &fault) : NULL;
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

/* clang-format off */
static const struct cli_flag issuer_apply_flags[] = {
    {.name = "expect-version", .value = "N", .kind = CLI_NUMBER, .help = "refuse unless this is the version being replaced"},
    {.name = "yes", .kind = CLI_SWITCH, .help = "don't test the provider, or apply it although a node can't use it"}, REQUEST_ID_FLAG, END};
EXAMPLES(issuer_apply_examples) = {
    {"the company's single sign-on", "lapse issuer apply corp.yaml", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_issuer_apply = {
    "issuer apply", "FILE", 1, 1, "let people or workloads log in through an OpenID provider",
    "FILE has the provider's address and says which of its tokens to accept: see docs/guides/single-sign-on.md. An issuer with the same name is replaced; existing logins stay valid.\n\nEach node of --endpoints with a login port tries the provider first: its metadata, its keys, and whether it knows the cluster as a client. Needs the role operator.",
    issuer_apply_flags, issuer_apply_examples, cmd_issuer_apply, true};

EXAMPLES(issuer_list_examples) = {
    {"the issuers", "lapse issuer list", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_issuer_list = {
    "issuer list", "", 0, 0, "list the issuers through which people and workloads log in", "Needs the role operator or auditor.", NULL, issuer_list_examples, cmd_issuer_list, true, .reads = true};

static const struct cli_flag issuer_test_flags[] = {
    {.name = "domain", .value = "DOMAIN", .kind = CLI_TEXT, .fallback = "example.org", .help = "the cluster's trust domain, for workloads' names"}, END};
EXAMPLES(issuer_test_examples) = {
    {"who would a token's owner be?", "lapse issuer test corp.yaml claims.json", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_issuer_test = {
    "issuer test", "FILE CLAIMS-FILE", 2, 2, "show who a token's owner would be here, offline",
    "CLAIMS-FILE has a token's claims, in JSON. The exit code is 2 when the issuer would refuse the token.", issuer_test_flags, issuer_test_examples, cmd_issuer_test, false};

EXAMPLES(issuer_remove_examples) = {
    {"the company has left this provider", "lapse issuer remove corp --accounts --reason \"another provider\"", OPERATOR, NULL, 0}, NO_EXAMPLES};
static const struct cli_flag reason_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
static const struct cli_flag issuer_remove_flags[] = {
    {.name = "accounts", .kind = CLI_SWITCH, .help = "remove people's accounts at it, too: they are logged out"},
    REASON_FLAG, REQUEST_ID_FLAG, END};
const struct cli_command command_issuer_remove = {
    "issuer remove", "NAME", 1, 1, "remove an issuer: nobody can log in through it any more", "Refused while workloads are logged in through it, or people have accounts there: move the accounts to another issuer first (account move), or remove them, too (--accounts). Needs the role operator.", issuer_remove_flags, issuer_remove_examples, cmd_issuer_remove, true};

EXAMPLES(issuer_free_examples) = {
    {"the mail address was given to the next dev1", "lapse issuer release-name user:dev1 --reason \"another person\"", OPERATOR, NULL, 3}, NO_EXAMPLES};
const struct cli_command command_issuer_release_name = {
    "issuer release-name", "PRINCIPAL", 1, 1, "release a person's name for the next person who logs in with it",
    "Removes all accounts of the person who had it. Companies reuse names and mail addresses, so a new person with an old name is refused until you run this. First take away everything that the name has here (run offboard, then unlock): while a role, a rule or a grant of the last hour names it, the new person needs `account add`. Needs the role operator.",
    reason_flags, issuer_free_examples, cmd_issuer_remove, true};
/* clang-format on */
