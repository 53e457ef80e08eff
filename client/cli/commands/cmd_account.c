/* lapse account: manages the mapping from accounts at issuers to people. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/split.h"
#include "client/cli/account_ids.h"
#include "client/cli/command.h"
#include "client/cli/lists.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/cli/side_effects.h"
#include "client/rpc.h"

#define ACCOUNT_SIZE (LIMIT_OBJECT_NAME + 1)

/* --- list --------------------------------------------------------------------------------------------------------- */

static void add_account(struct output_table *table, const void *item, int64_t now_ms)
{
    static const char *const origins[] = {[LAPSE_ACCOUNT_FIRST_LOGIN] = "first login",
                                          [LAPSE_ACCOUNT_ADDED] = "added",
                                          [LAPSE_ACCOUNT_BY_CERTIFICATE] = "by certificate"};
    const struct lapse_account *account = item;
    const char *origin = account->key.len > 0                           ? "expected"
                         : (size_t)account->origin < ARRAY_LEN(origins) ? origins[account->origin]
                                                                        : "";
    output_table_strings(table, account->person, account->issuer, account->id, account->external_name,
                         account->confirmed_ms == 0 ? "never" : output_time(account->confirmed_ms, now_ms).text, origin,
                         NULL);
}

static bool is_of_person(const void *person, const void *item)
{
    return strcmp(person, ((const struct lapse_account *)item)->person) == 0;
}

static int cmd_account_list(struct cli *cli)
{
    static const char *const titles[] = {"PERSON", "ISSUER", "ID", "EXTERNAL NAME", "LAST SEEN", "ORIGIN"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    char person[CLI_TARGET_SIZE];
    int code = cli->n_operands == 0 ? CLI_OK : known_name_check(cli, LAPSE_LOCK_SUBJECT, cli->operands[0], person);
    if (code != CLI_OK)
        return code;
    const struct cli_table table = {ARRAY_LEN(titles),
                                    titles,
                                    add_account,
                                    "No accounts: no user has logged in yet.",
                                    .shows = cli->n_operands == 0 ? NULL : is_of_person,
                                    .arg = person};
    return cli_list_print(cli, &cli_accounts, &args, &table);
}

/* --- add, remove -------------------------------------------------------------------------------------------------- */

/* Returns the cluster's name for the issuer that the user typed. The word "certificate" maps to a reserved name that no
 * real issuer can have. */
static const char *issuer_of(const char *typed)
{
    return strcmp(typed, "certificate") == 0 ? "certificate:" : typed;
}

static int cmd_account_add(struct cli *cli)
{
    char person[CLI_TARGET_SIZE], name[ACCOUNT_SIZE], what[CLI_TARGET_SIZE + 16];
    const struct lapse_add_account_args args = {
        .request_id = cli_text(cli, "request-id"),
        .account = {.person = person, .issuer = issuer_of(cli->operands[1]), .id = cli->operands[2]}};
    struct lapse_change done;
    struct lapse_error error;
    if (split_trim(slice_str(args.account.id)).len < strlen(args.account.id))
        return cli_usage_error(cli,
                               "the account's ID starts or ends with a space or an invisible character; remove it");
    int code = known_name_check(cli, LAPSE_LOCK_SUBJECT, cli->operands[0], person);
    if (code != CLI_OK)
        return code;
    if (!lapse_is_ok(lapse_add_account(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    (void)snprintf(name, sizeof name, "%s %s", cli->operands[1], cli->operands[2]);
    (void)snprintf(what, sizeof what, "is linked to %s", person);
    return output_change(cli, name, what, &done);
}

static int cmd_account_remove(struct cli *cli)
{
    char name[ACCOUNT_SIZE];
    struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = name, .reason = cli_text(cli, "reason")};
    struct lapse_change done;
    struct lapse_error error;
    (void)snprintf(name, sizeof name, "%s %s", issuer_of(cli->operands[0]), cli->operands[1]);
    if (!lapse_is_ok(side_effects_choose_wait(cli, &args.wait, &error)) ||
        !lapse_is_ok(lapse_remove_account(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    return side_effects_report(cli, NULL, name, "is removed", &done);
}

/* --- move --------------------------------------------------------------------------------------------------------- */

struct moving {
    struct cli *cli;
    const char *to;
    json_t *ids; /* Maps old IDs to new IDs; NULL if the IDs stay the same. */
    uint32_t moved, left;
    struct side_effects effects;
    enum lapse_wait wait;
};

/* Moves one account. It adds the new account first and accepts an existing one, so an interrupted command can be
 * retried. */
static lapse_result move_account(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct moving *moving = arg;
    const struct lapse_account *account = item;
    const struct lapse_remove_args old = {
        .name = account->name, .reason = "moved to another issuer", .wait = moving->wait};
    struct lapse_change done;
    const char *id = moving->ids == NULL ? account->id : json_string_value(json_object_get(moving->ids, account->id));
    (void)now_ms;
    if (id == NULL || (strcmp(moving->to, account->issuer) == 0 && strcmp(id, account->id) == 0)) {
        moving->left++;
        return lapse_ok();
    }
    const struct lapse_add_account_args args = {.account = {.person = account->person, .issuer = moving->to, .id = id}};
    lapse_result result = lapse_add_account(moving->cli->client, &args, moving->cli->timeout_ms, &done, error);
    if (lapse_is_ok(result))
        lapse_change_free(&done);
    else if (result.code == LAPSE_ALREADY_EXISTS)
        result = lapse_ok();
    moving->moved += lapse_is_ok(result);
    if (!lapse_is_ok(result) || cli_given(moving->cli, "keep"))
        return result;
    result = lapse_remove_account(moving->cli->client, &old, moving->cli->timeout_ms, &done, error);
    if (lapse_is_ok(result))
        side_effects_add(&moving->effects, &done);
    return result;
}

static int cmd_account_move(struct cli *cli)
{
    struct moving moving = {.cli = cli, .to = cli->operands[1]};
    char prefix[LIMIT_POLICY + 2]; /* Prefix of the accounts' names. */
    const struct lapse_list_objects_args args = {
        .page_size = LIMIT_PAGE, .page_token = cli->page_token, .prefix = prefix};
    (void)snprintf(prefix, sizeof prefix, "%.*s ", LIMIT_POLICY, cli->operands[0]);
    struct lapse_error error;
    const char *path = cli_text(cli, "ids");
    lapse_result result = path == NULL ? lapse_ok() : account_ids_read(path, &moving.ids, &error);
    if (lapse_is_ok(result))
        result = side_effects_choose_wait(cli, &moving.wait, &error);
    if (lapse_is_ok(result))
        result = cli_list_each(cli, &cli_accounts, &args, move_account, &moving, &error);
    json_decref(moving.ids);
    /* A repeated command has no barrier, and thus no evidence that the sessions of the moved accounts are closed. */
    if (lapse_is_ok(result) && moving.moved + moving.left == 0)
        result = lapse_fail(&error, LAPSE_NOT_FOUND,
                            "issuer %.64s has no accounts; `lapse exposures` lists the sessions that may still be open",
                            cli->operands[0]);
    if (moving.left > 0)
        fprintf(stderr, "lapse: %" PRIu32 " account%s not moved: no new id was given\n", moving.left,
                moving.left == 1 ? "" : "s");
    if (!lapse_is_ok(result)) {
        side_effects_free(&moving.effects);
        return cli_fail(&error);
    }
    if (cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:i, s:i}", "moved", (int)moving.moved, "left", (int)moving.left));
    else
        output_escaped(cli->out, "%" PRIu32 " account%s of %s moved to %s\n", moving.moved,
                       moving.moved == 1 ? "" : "s", cli->operands[0], moving.to);
    return outcome_worst(moving.left > 0 ? CLI_INCOMPLETE : CLI_OK, side_effects_await(cli, &moving.effects));
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag list_flags[] = {YES_FLAG, END};
EXAMPLES(account_list_examples) = {
    {.what = "list the accounts and their users", .text = "lapse account list", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_account_list = {
    .name = "account list",
    .operands = "[PRINCIPAL]",
    .operands_max = 1,
    .summary = "list the users' accounts at issuers (identity providers)",
    .details = "An account always maps to the same user, even if the identity provider renames it. EXTERNAL NAME is "
               "the provider's latest name for the account. Requires the operator or auditor role.",
    .flags = list_flags,
    .examples = account_list_examples,
    .run = cmd_account_list,
    .remote = true,
    .reads = true,
};

static const struct cli_flag add_flags[] = {YES_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(account_add_examples) = {
    {
        .what = "link the account of a rejected login, after oncall has confirmed it by telephone",
        .text = "lapse account add user:oncall corp 00u1abcd",
        .as = OPERATOR,
        .exit = 3,
    },
    {
        .what = "record that oncall holds the emergency certificate of operator2",
        .text = "lapse account add user:oncall certificate user:operator2",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_account_add = {
    .name = "account add",
    .operands = "PRINCIPAL ISSUER ID",
    .operands_min = 3,
    .operands_max = 3,
    .summary = "link an account at an issuer to a user",
    .details = "Run this command before the account's first login, or after that login was rejected because roles, "
               "grants or policies already refer to the name. In the second case, `lapse why PRINCIPAL` shows the "
               "rejected account and its ID. Confirm with the user that the account is theirs, and do not use email "
               "for this. After the command, anyone who controls the account is PRINCIPAL, with all of that user's "
               "access. A user may have several accounts.\n\n"
               "A user may also hold a certificate with another name, such as the emergency operator's. Add that name "
               "with \"certificate\" as ISSUER. Both names then count as one user, who cannot approve their own "
               "requests under the other name. Requires the operator role.",
    .flags = add_flags,
    .examples = account_add_examples,
    .run = cmd_account_add,
    .remote = true,
};

static const struct cli_flag remove_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(account_remove_examples) = {
    {
        .what = "remove an account that no longer belongs to its user",
        .text = "lapse account remove corp 00u1abcd --reason \"another person\"",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_account_remove = {
    .name = "account remove",
    .operands = "ISSUER ID",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "remove a user's account at an issuer",
    .details = "The account's logins become invalid immediately. Grants that depended on its groups are revoked, "
               "unless the revocation is held for confirmation (lapse lifecycle show). The user keeps all other "
               "access and all other accounts. Requires the operator role. The exit codes are those of `lapse "
               "revoke`.",
    .flags = remove_flags,
    .examples = account_remove_examples,
    .run = cmd_account_remove,
    .remote = true,
};

static const struct cli_flag move_flags[] = {
    {
        .name = "ids",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "a file with the accounts' ids at the new issuer, one line OLD-ID,NEW-ID for each; unlisted accounts "
                "are not moved",
    },
    {
        .name = "keep",
        .kind = CLI_SWITCH,
        .help = "also keep the old accounts, so that users can log in through either issuer",
    },
    END,
};
EXAMPLES(account_move_examples) = {
    {
        .what = "move all accounts to a new identity provider",
        .text = "lapse account move corp newcorp",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_account_move = {
    .name = "account move",
    .operands = "ISSUER NEW-ISSUER",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "move users' accounts to another issuer",
    .details = "Users keep their names and their access when they log in through the new issuer. Logins of the old "
               "accounts become invalid, unless you specify --keep. If your own login is from the old issuer, the "
               "command stops at your account. Log in through the new issuer, and run it again. You can safely run "
               "the command again after an interruption. Requires the operator role.",
    .flags = move_flags,
    .examples = account_move_examples,
    .run = cmd_account_move,
    .remote = true,
};
