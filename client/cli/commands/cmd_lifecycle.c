/* lapse lifecycle show, set, confirm and dismiss. An automatic revocation that would affect too many people waits for
 * an operator's confirmation. */
#include <inttypes.h>

#include "base/duration.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/rpc.h"

static int show_settings(struct cli *cli)
{
    struct lapse_lifecycle found;
    struct lapse_error error;
    char retention[64];
    if (!lapse_is_ok(lapse_get_lifecycle(cli->client, NULL, cli->timeout_ms, &found, &error)))
        return cli_fail(&error);
    duration_format(found.settings.leavers_kept_ms, retention, sizeof retention);
    if (cli_output(cli) == CLI_JSON)
        output_json_message(cli->out, &schema_lifecycle_settings, &found.settings);
    else
        output_escaped(
            cli->out,
            "movers        %" PRIu32
            " per hour: users who may lose access for one cause; further revocations are held\nleavers       %" PRIu32
            " per hour: users whom one SCIM client may disable; further changes are held\nkeep-leavers  %s: how long a "
            "disabled user keeps roles and eligibility\n",
            found.settings.movers_max, found.settings.leavers_max, retention);
    lapse_lifecycle_free(&found);
    return CLI_OK;
}

static void add_hold(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_hold *hold = item;
    char people[16];
    snprintf(people, sizeof people, "%" PRIu32, hold->people);
    output_table_strings(table, hold->name, hold->kind == LAPSE_HOLD_MOVERS ? "movers" : "leavers", people,
                         output_time(hold->opened_ms, now_ms).text, hold->reason, NULL);
}

static int show_holds(struct cli *cli)
{
    static const char *const titles[] = {"HOLD", "KIND", "PEOPLE", "SINCE", "REASON"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    return cli_list_print(cli, &cli_holds, &args,
                          &(struct cli_table){5, titles, add_hold, "Nothing is held for confirmation."});
}

static void add_person(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_held_person *person = item;
    char grants[16];
    snprintf(grants, sizeof grants, "%" PRIu32, person->grants);
    output_table_strings(table, person->person, grants, person->grant_id, person->resource,
                         output_time(person->since_ms, now_ms).text, person->reason, NULL);
}

static int cmd_show(struct cli *cli)
{
    static const char *const titles[] = {"PERSON", "GRANTS", "FIRST GRANT", "RESOURCE", "SINCE", "REASON"};
    char prefix[LIMIT_HOLD_NAME + 3];
    struct lapse_held_person_list first;
    struct lapse_error error;
    if (cli_given(cli, "holds"))
        return cli->n_operands == 0 ? show_holds(cli)
                                    : cli_usage_error(cli, "specify either HOLD or --holds, not both");
    if (cli->n_operands == 0) {
        int code = show_settings(cli);
        if (code != CLI_OK || cli_output(cli) != CLI_TABLE)
            return code;
        fputc('\n', cli->out);
        return show_holds(cli);
    }
    snprintf(prefix, sizeof prefix, "%s ", cli->operands[0]);
    struct lapse_list_objects_args args = {.page_size = 1, .page_token = cli->page_token, .prefix = prefix};
    if (!lapse_is_ok(lapse_list_held(cli->client, &args, cli->timeout_ms, &first, &error)))
        return cli_fail(&error);
    bool exists = first.n_people > 0;
    lapse_held_person_list_free(&first);
    lapse_result result =
        exists ? lapse_ok()
               : lapse_fail(&error, LAPSE_NOT_FOUND, "hold %s not found; see `lapse lifecycle show`", cli->operands[0]);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    args.page_size = LIMIT_PAGE;
    return cli_list_print(cli, &cli_held, &args,
                          &(struct cli_table){6, titles, add_person, "The hold affects no users."});
}

static int cmd_set(struct cli *cli)
{
    static const char *const flags[] = {"movers", "leavers", "keep-leavers"};
    const struct lapse_set_lifecycle_args args = {.request_id = cli_text(cli, "request-id"),
                                                  .settings = {.movers_max = (uint32_t)cli_number(cli, "movers"),
                                                               .leavers_max = (uint32_t)cli_number(cli, "leavers"),
                                                               .leavers_kept_ms = cli_number(cli, "keep-leavers")}};
    struct lapse_change done;
    struct lapse_error error;
    bool any = false;
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        if (cli_given(cli, flags[i]) && cli_number(cli, flags[i]) == 0)
            return cli_usage_error(cli, "--%s must be greater than 0", flags[i]);
        any = any || cli_given(cli, flags[i]);
    }
    if (!any)
        return cli_usage_error(cli, "specify --movers, --leavers or --keep-leavers");
    if (!lapse_is_ok(lapse_set_lifecycle(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    return output_change(cli, "lifecycle", "is set", &done);
}

static int cmd_confirm(struct cli *cli)
{
    struct lapse_confirm_hold_args args = {.request_id = cli_text(cli, "request-id"),
                                           .name = cli->operands[0],
                                           .reason = cli_text(cli, "reason"),
                                           .people = (uint32_t)cli_number(cli, "expect-people"),
                                           .wait = cli_wait(cli)};
    struct lapse_change done;
    struct lapse_error error;
    struct cli_outcome outcome;
    const int code = outcome_begin(&outcome, cli, &args.request_id);
    if (code != CLI_OK)
        return code;
    const lapse_result result = lapse_confirm_hold(cli->client, &args, cli->timeout_ms, &done, &error);
    if (!lapse_is_ok(result) && !outcome_fetch(&outcome, &error, &done))
        return cli_fail(&error);
    return outcome_report_change(&outcome, cli->operands[0], "is confirmed", &done);
}

static int cmd_dismiss(struct cli *cli)
{
    const struct lapse_remove_args args = {
        .request_id = cli_text(cli, "request-id"), .name = cli->operands[0], .reason = cli_text(cli, "reason")};
    struct lapse_change done;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_dismiss_hold(cli->client, &args, cli->timeout_ms, &done, &error)))
        return cli_fail(&error);
    return output_change(cli, cli->operands[0], "is dismissed", &done);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag show_flags[] = {
    {
        .name = "holds",
        .kind = CLI_SWITCH,
        .help = "show only the holds (changes that await confirmation); without this flag, JSON output contains only "
                "the settings",
    },
    END,
};
EXAMPLES(show_examples) = {
    {
        .what = "show the settings, and the changes that await confirmation",
        .text = "lapse lifecycle show",
        .as = OPERATOR,
    },
    {.what = "print the holds as JSON", .text = "lapse lifecycle show --holds --output json", .as = OPERATOR},
    {
        .what = "list the users whom a held change affects (exit code 3 if the hold does not exist)",
        .text = "lapse lifecycle show group:dba",
        .as = OPERATOR,
        .exit = CLI_NOT_FOUND,
    },
    NO_EXAMPLES,
};
const struct cli_command command_lifecycle_show = {
    .name = "lifecycle show",
    .operands = "[HOLD]",
    .operands_max = 1,
    .summary = "show the limits on automatic revocations, and the changes that are held for confirmation",
    .details = "A change that would revoke the access of too many users is held until an operator confirms it. With "
               "HOLD, the command lists the affected users. A hold is cleared automatically when its cause is "
               "corrected. Requires the operator or auditor role.",
    .flags = show_flags,
    .examples = show_examples,
    .run = cmd_show,
    .remote = true,
    .reads = true,
};

static const struct cli_flag set_flags[] = {
    {
        .name = "movers",
        .value = "PEOPLE",
        .kind = CLI_NUMBER,
        .help = "the number of users per hour who may lose access for one cause, such as a removed group, before an "
                "operator must confirm (initially 5)",
    },
    {
        .name = "leavers",
        .value = "PEOPLE",
        .kind = CLI_NUMBER,
        .help = "the number of users per hour whom one SCIM client may disable before an operator must confirm "
                "(initially 10)",
    },
    {
        .name = "keep-leavers",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "how long a disabled user keeps roles and eligibility (initially 30d)",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(set_examples) = {
    {
        .what = "raise the limits for a large company",
        .text = "lapse lifecycle set --movers 20 --leavers 50 --keep-leavers 14d",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_lifecycle_set = {
    .name = "lifecycle set",
    .operands = "",
    .summary = "set how many users can lose access automatically before an operator must confirm",
    .details = "Settings that you omit are unchanged. Existing holds remain open. Requires the operator role.",
    .flags = set_flags,
    .examples = set_examples,
    .run = cmd_set,
    .remote = true,
};

static const struct cli_flag confirm_flags[] = {
    {
        .name = "expect-people",
        .value = "NUMBER",
        .kind = CLI_NUMBER,
        .help = "the number of affected users that you have reviewed; the command fails if there are now more",
    },
    REASON_FLAG,
    UNTIL_FLAG,
    WAIT_FLAG,
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(confirm_examples) = {
    {
        .what = "confirm the revocations for a dissolved team (exit code 3 if the hold does not exist)",
        .text = "lapse lifecycle confirm group:dba --expect-people 12 --reason \"team dissolved\"",
        .as = OPERATOR,
        .exit = CLI_NOT_FOUND,
    },
    NO_EXAMPLES,
};
const struct cli_command command_lifecycle_confirm = {
    .name = "lifecycle confirm",
    .operands = "HOLD",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "confirm and apply a mass revocation that was held for confirmation",
    .details = "The command skips users for whom the cause has been corrected in the meantime. Requires the operator "
               "role. The exit codes are those of `lapse revoke`.",
    .flags = confirm_flags,
    .examples = confirm_examples,
    .run = cmd_confirm,
    .remote = true,
};

static const struct cli_flag dismiss_flags[] = {REASON_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(dismiss_examples) = {
    {
        .what = "let the users keep their grants (exit code 3 if the hold does not exist)",
        .text = "lapse lifecycle dismiss group:dba --reason \"the group was renamed\"",
        .as = OPERATOR,
        .exit = CLI_NOT_FOUND,
    },
    NO_EXAMPLES,
};
const struct cli_command command_lifecycle_dismiss = {
    .name = "lifecycle dismiss",
    .operands = "HOLD",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "discard a change that was held",
    .details = "The held revocation is discarded. The users that it lists keep their access, and their grants remain "
               "active until their deadlines. Requires the operator role.",
    .flags = dismiss_flags,
    .examples = dismiss_examples,
    .run = cmd_dismiss,
    .remote = true,
};
