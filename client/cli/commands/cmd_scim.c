/* lapse scim: manages SCIM clients, lists the accounts that they have disabled, and checks that their users match
 * accounts. */
#include <ctype.h>
#include <inttypes.h>
#include <openssl/rand.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/sha256.h"
#include "client/cli/command.h"
#include "client/cli/lists.h"
#include "client/cli/output.h"
#include "client/cli/side_effects.h"

/* This prefix lets secret scanners recognize a token. */
#define TOKEN_PREFIX "lapse_scim_"
#define TOKEN_BYTES 32

/* --- add, rotate, remove ------------------------------------------------------------------------------------------ */

/* Adds a SCIM client or rotates its token. The cluster receives only the token's hash. */
static int cmd_scim_put(struct cli *cli)
{
    const bool rotate = cli->command == &command_scim_rotate;
    uint8_t drawn[TOKEN_BYTES], hash[SHA256_BYTES];
    char token[sizeof TOKEN_PREFIX + 2 * TOKEN_BYTES] = TOKEN_PREFIX;
    const struct lapse_put_scim_client_args args = {
        .scim_client = {.name = cli->operands[0],
                        .issuer = rotate ? NULL : cli_text(cli, "issuer"),
                        .token_sha256 = {hash, sizeof hash}},
        .rotate = rotate,
        .overlap_ms = rotate && !cli_given(cli, "now") ? cli_number(cli, "overlap") : 0};
    struct lapse_change done;
    struct lapse_error error;
    CHECK(RAND_priv_bytes(drawn, sizeof drawn) == 1);
    slice_to_hex(slice_of(drawn, sizeof drawn), token + strlen(TOKEN_PREFIX));
    const struct slice text = slice_str(token);
    sha256_of(&text, 1, hash);
    if (!lapse_is_ok(lapse_put_scim_client(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:s, s:s, s:o}", "name", cli->operands[0], "token", token, "revision",
                                             revision_json(done.revision)));
    else
        output_escaped(cli->out, "%s\n", token);
    if (cli_output(cli) == CLI_TABLE)
        fprintf(stderr, "Enter this token at the identity provider now. It is not shown again.\n");
    lapse_change_free(&done);
    return CLI_OK;
}

static int cmd_scim_remove(struct cli *cli)
{
    const struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = cli->operands[0], .reason = cli_text(cli, "reason")};
    struct lapse_change done;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_remove_scim_client(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    return side_effects_report(cli, NULL, args.name, "is removed", &done);
}

/* --- list, leavers ------------------------------------------------------------------------------------------------ */

static void add_scim_client(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_scim_client *sender = item;
    output_table_strings(table, sender->name, sender->issuer,
                         sender->removed ? "being removed" : output_time(sender->put_ms, now_ms).text, sender->put_by,
                         sender->old_until_ms > now_ms ? output_time(sender->old_until_ms, now_ms).text : "", NULL);
}

static int cmd_scim_list(struct cli *cli)
{
    static const char *const titles[] = {"CLIENT", "ISSUER", "TOKEN SINCE", "BY", "OLD TOKEN UNTIL"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    return cli_list_print(
        cli, &cli_scim_clients, &args,
        &(struct cli_table){5, titles, add_scim_client, "No SCIM clients. To create one, use `lapse scim add`."});
}

static const char *state_of(const struct lapse_leaver *leaver)
{
    static const char *const states[] = {[0] = "",
                                         [LAPSE_LEAVER_HELD] = "HELD: still has access",
                                         [LAPSE_LEAVER_LAST_OPERATOR] = "LAST OPERATOR: still has access",
                                         [LAPSE_LEAVER_DISABLED] = "disabled",
                                         [LAPSE_LEAVER_RETIRED] = "retired",
                                         [LAPSE_LEAVER_RETURNING] = "enabled at the next login"};
    return (size_t)leaver->state < ARRAY_LEN(states) ? states[leaver->state] : "";
}

static void add_leaver(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_leaver *leaver = item;
    output_table_strings(table, leaver->person[0] != '\0' ? leaver->person : "-", state_of(leaver), leaver->issuer,
                         leaver->id, leaver->external_name, output_time(leaver->since_ms, now_ms).text,
                         output_time(leaver->retires_ms, now_ms).text, NULL);
}

static int cmd_scim_leavers(struct cli *cli)
{
    static const char *const titles[] = {"PERSON", "STATE", "ISSUER", "ID", "EXTERNAL NAME", "SINCE", "ROLES EXPIRE"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    return cli_list_print(cli, &cli_leavers, &args,
                          &(struct cli_table){7, titles, add_leaver, "No accounts are disabled."});
}

/* --- enable ------------------------------------------------------------------------------------------------------- */

static int cmd_scim_enable(struct cli *cli)
{
    char name[LIMIT_OBJECT_NAME + 1];
    struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = name, .reason = cli_text(cli, "reason")};
    struct lapse_change done;
    struct lapse_error error;
    (void)snprintf(name, sizeof name, "%s %s", cli->operands[0], cli->operands[1]);
    if (!lapse_is_ok(cli_read_lock_revision(cli, &args.revision, &error)) ||
        !lapse_is_ok(lapse_enable(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    return output_change(cli, name, "is enabled", &done);
}

/* --- check -------------------------------------------------------------------------------------------------------- */

struct check {
    const char *sender;
    char issuer[LIMIT_POLICY + 1];
    json_t *leavers; /* Maps an ID to the leaver's state. */
    json_t *users;   /* Maps an externalId to whether all users with that externalId are active. */
    json_t *names;   /* Maps a lower-case userName, with and without its domain, to the externalId. */
    json_t *findings;
    uint32_t accounts, matched, other_ids;
};

static void add_finding(struct check *check, const char *name, const char *id, json_t *what)
{
    json_array_append_new(check->findings, json_pack("{s:s, s:s, s:o}", "who", name, "id", id, "finding", what));
}

static const char *fold_case(const char *name, char buffer[LIMIT_SCIM_NAME + 1])
{
    size_t i = 0;
    for (; name[i] != '\0' && i < LIMIT_SCIM_NAME; i++)
        buffer[i] = (char)tolower((unsigned char)name[i]);
    buffer[i] = '\0';
    return buffer;
}

static lapse_result collect_scim_client(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct check *check = arg;
    const struct lapse_scim_client *sender = item;
    (void)now_ms, (void)error;
    if (strcmp(sender->name, check->sender) == 0)
        (void)snprintf(check->issuer, sizeof check->issuer, "%s", sender->issuer);
    return lapse_ok();
}

static lapse_result collect_leaver(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct check *check = arg;
    const struct lapse_leaver *leaver = item;
    (void)now_ms, (void)error;
    json_object_set_new(check->leavers, leaver->id, json_integer(leaver->state));
    if (leaver->state == LAPSE_LEAVER_HELD || leaver->state == LAPSE_LEAVER_LAST_OPERATOR)
        add_finding(check, leaver->person, leaver->id, json_string(state_of(leaver)));
    return lapse_ok();
}

static lapse_result collect_scim_user(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct check *check = arg;
    const struct lapse_scim_resource *user = item;
    char name[LIMIT_SCIM_NAME + 1];
    (void)now_ms, (void)error;
    if (!json_is_false(json_object_get(check->users, user->external_id)))
        json_object_set_new(check->users, user->external_id, json_boolean(!user->inactive));
    json_object_set_new(check->names, fold_case(user->external_name, name), json_string(user->external_id));
    name[strcspn(name, "@")] = '\0';
    json_object_set_new(check->names, name, json_string(user->external_id));
    return lapse_ok();
}

/* Checks one account. Names are compared only to show the operator what may be wrong. */
static lapse_result check_account(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct check *check = arg;
    const struct lapse_account *account = item;
    const json_t *active = json_object_get(check->users, account->id);
    json_int_t state = json_integer_value(json_object_get(check->leavers, account->id));
    const char *called = strchr(account->external_name[0] != '\0' ? account->external_name : account->person, ':');
    char name[LIMIT_SCIM_NAME + 1];
    const char *other =
        json_string_value(json_object_get(check->names, fold_case(called == NULL ? "" : called + 1, name)));
    (void)now_ms, (void)error;
    check->accounts++;
    check->matched += active != NULL || state != 0;
    check->other_ids += active == NULL && state == 0 && other != NULL;
    json_t *finding = NULL;
    if (active == NULL && state == 0)
        finding = other == NULL
                      ? json_string("cannot be disabled: the SCIM client has no user with this externalId")
                      : json_sprintf("cannot be disabled: the SCIM user with that name has externalId \"%s\"", other);
    else if (json_is_false(active) && (state == 0 || state == LAPSE_LEAVER_RETURNING))
        finding = json_string("inactive at the SCIM client, but still has access: an operator enabled the account or "
                              "dismissed the held revocation");
    else if (json_is_true(active) && (state == LAPSE_LEAVER_DISABLED || state == LAPSE_LEAVER_RETIRED))
        finding =
            json_string("active at the SCIM client, but disabled in Lapse; if that is wrong, use `lapse scim enable`");
    if (finding != NULL)
        add_finding(check, account->person, account->id, finding);
    return lapse_ok();
}

static lapse_result each_of(struct cli *cli, const struct cli_list *list, const char *owner, const char *type,
                            cli_list_visit visit, struct check *check, struct lapse_error *error)
{
    char prefix[LIMIT_OBJECT_NAME + 1];
    const struct lapse_list_objects_args args = {
        .page_size = LIMIT_PAGE, .page_token = cli->page_token, .prefix = prefix};
    (void)snprintf(prefix, sizeof prefix, "%s%s", owner, type);
    return cli_list_each(cli, list, &args, visit, check, error);
}

static void print_check(FILE *out, const struct check *check)
{
    static const char *const titles[] = {"PERSON", "ID", "FINDING"};
    struct output_table *table = output_table_new(3, titles);
    for (size_t i = 0; i < json_array_size(check->findings); i++) {
        const char *name, *id, *what;
        CHECK(json_unpack(json_array_get(check->findings, i), "{s:s, s:s, s:s}", "who", &name, "id", &id, "finding",
                          &what) == 0);
        output_table_strings(table, name, id, what, NULL);
    }
    output_escaped(out, "%" PRIu32 " of %" PRIu32 " accounts at %s match a user of %s.\n\n", check->matched,
                   check->accounts, check->issuer, check->sender);
    output_table_print(table, out,
                       check->accounts > 0 ? "No differences found."
                                           : "Nothing to compare yet: no user has logged in through this issuer.");
    output_table_free(table);
    if (check->other_ids > 0)
        fprintf(out, "\nThe SCIM client's externalId is not the claim that identifies users in Lapse. With Entra, map "
                     "externalId from objectId\n(its default is mailNickname), and write `id: oid` under `person` in "
                     "the issuer's document.\n");
}

static int cmd_scim_check(struct cli *cli)
{
    struct check check = {cli->operands[0], "", json_object(), json_object(), json_object(), json_array()};
    struct lapse_error error;
    lapse_result result = each_of(cli, &cli_scim_clients, "", "", collect_scim_client, &check, &error);
    if (lapse_is_ok(result) && check.issuer[0] == '\0')
        result =
            lapse_fail(&error, LAPSE_NOT_FOUND, "SCIM client %.100s not found; see `lapse scim list`", check.sender);
    if (lapse_is_ok(result))
        result = each_of(cli, &cli_leavers, check.issuer, " ", collect_leaver, &check, &error);
    if (lapse_is_ok(result))
        result = each_of(cli, &cli_scim_resources, check.sender, " Users ", collect_scim_user, &check, &error);
    if (lapse_is_ok(result))
        result = each_of(cli, &cli_accounts, check.issuer, " ", check_account, &check, &error);
    if (lapse_is_ok(result) && cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:i, s:i, s:O}", "accounts", (int)check.accounts, "matched",
                                             (int)check.matched, "findings", check.findings));
    else if (lapse_is_ok(result))
        print_check(cli->out, &check);
    int code = !lapse_is_ok(result)                  ? cli_fail(&error)
               : json_array_size(check.findings) > 0 ? CLI_DIFFERS
               : check.accounts == 0                 ? CLI_NO_MATCH
                                                     : CLI_OK;
    json_decref(check.findings);
    json_decref(check.names);
    json_decref(check.users);
    json_decref(check.leavers);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag add_flags[] = {
    {
        .name = "issuer",
        .value = "NAME",
        .kind = CLI_TEXT,
        .required = true,
        .help = "the issuer whose users this SCIM client manages",
    },
    END,
};
EXAMPLES(scim_add_examples) = {
    {
        .what = "let the company's directory report users who have left",
        .text = "lapse scim add directory --issuer company",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_scim_add = {
    .name = "scim add",
    .operands = "CLIENT",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "add a SCIM client, through which an identity provider disables users, and print its token",
    .details = "Enter the token at the identity provider, together with the URL https://HOST:PORT/scim/v2, where "
               "HOST:PORT is the nodes' listen.scim. The token is printed only once, because the cluster stores only "
               "its hash. A SCIM client can only remove access, and only from users who have an account at its "
               "issuer. Requires the operator role.",
    .flags = add_flags,
    .examples = scim_add_examples,
    .run = cmd_scim_put,
    .remote = true,
};

static const struct cli_flag rotate_flags[] = {
    {
        .name = "overlap",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "24h",
        .max = LIMIT_SCIM_OVERLAP_MS_MAX,
        .help = "how long the old token remains valid; at most 30d",
    },
    {
        .name = "now",
        .kind = CLI_SWITCH,
        .help = "invalidate the old token immediately, for example because it was stolen",
    },
    END,
};
EXAMPLES(scim_rotate_examples) = {
    {
        .what = "create a new token, and keep the old one valid for an hour",
        .text = "lapse scim rotate directory --overlap 1h",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_scim_rotate = {
    .name = "scim rotate",
    .operands = "CLIENT",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "create a new token for a SCIM client, and print it",
    .details = "A SCIM client has at most two tokens, so a token that remains from an earlier rotation becomes "
               "invalid immediately. Requires the operator role.",
    .flags = rotate_flags,
    .examples = scim_rotate_examples,
    .run = cmd_scim_put,
    .remote = true,
};

static const struct cli_flag remove_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(scim_remove_examples) = {
    {
        .what = "remove the SCIM client of a provider that is no longer used",
        .text = "lapse scim remove directory --reason \"another provider\"",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_scim_remove = {
    .name = "scim remove",
    .operands = "CLIENT",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "remove a SCIM client, with its users and groups",
    .details = "The client's tokens become invalid immediately. The users that it has disabled remain disabled, and "
               "no other user loses access. Requires the operator role.",
    .flags = remove_flags,
    .examples = scim_remove_examples,
    .run = cmd_scim_remove,
    .remote = true,
};

EXAMPLES(scim_list_examples) = {
    {.what = "list the SCIM clients", .text = "lapse scim list", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_scim_list = {
    .name = "scim list",
    .operands = "",
    .summary = "list the SCIM clients",
    .details = "Requires the operator or auditor role.",
    .examples = scim_list_examples,
    .run = cmd_scim_list,
    .remote = true,
    .reads = true,
};

EXAMPLES(scim_check_examples) = {
    {
        .what = "check that the directory is able to disable every account",
        .text = "lapse scim check directory",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_scim_check = {
    .name = "scim check",
    .operands = "CLIENT",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "compare a SCIM client's users with the cluster's accounts",
    .details = "A SCIM client disables the account whose id equals the SCIM user's externalId. If the two differ, no "
               "account is disabled. The command lists each account that "
               "matches no SCIM user, and each account whose state differs between the client and the cluster. The "
               "exit code is 8 if an account is listed, and 6 if there is no account to compare. Requires the "
               "operator or auditor role.",
    .examples = scim_check_examples,
    .run = cmd_scim_check,
    .remote = true,
    .reads = true,
};

EXAMPLES(scim_leavers_examples) = {
    {.what = "list the disabled accounts", .text = "lapse scim leavers", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_scim_leavers = {
    .name = "scim leavers",
    .operands = "",
    .summary = "list the accounts that SCIM clients have disabled",
    .details = "At the time in ROLES EXPIRE, the disabled user loses all roles and eligibility, and the state changes "
               "to retired. An account without a PERSON has never logged in, and cannot log in. Requires the operator "
               "or auditor role.",
    .examples = scim_leavers_examples,
    .run = cmd_scim_leavers,
    .remote = true,
    .reads = true,
};

EXAMPLES(scim_enable_examples) = {
    {
        .what = "enable a user whom the directory deleted by mistake",
        .text = "lapse scim enable corp 00u1abcd --reason \"still works here\"",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_scim_enable = {
    .name = "scim enable",
    .operands = "ISSUER ID",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "enable an account that a SCIM client has disabled",
    .details = "Normally the SCIM client enables users again. It cannot do so after it has deleted a user, because "
               "creating the user again does not enable the account. Revoked grants are not restored. Roles and "
               "eligibility apply again, unless the user was retired. Requires the operator role.",
    .flags = remove_flags,
    .examples = scim_enable_examples,
    .run = cmd_scim_enable,
    .remote = true,
};
