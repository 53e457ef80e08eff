/* lapse break-glass: reviews of break-glass grants. */
#include <string.h>

#include "client/cli/command.h"
#include "client/cli/lists.h"
#include "client/rpc.h"

static void add_row(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_review *review = item;
    output_table_strings(table, review->name, review->overdue ? "OVERDUE" : "OPEN", review->requester, review->subject,
                         review->resource, output_time(review->opened_ms, now_ms).text,
                         output_time(review->due_ms, now_ms).text,
                         *review->reviewers == '\0' ? "any approver" : review->reviewers, review->justification, NULL);
}

static bool is_overdue(const void *arg, const void *item)
{
    (void)arg;
    return ((const struct lapse_review *)item)->overdue;
}

static int cmd_break_glass_list(struct cli *cli)
{
    static const char *const titles[] = {"GRANT",  "REVIEW", "REQUESTER", "SUBJECT",      "RESOURCE",
                                         "OPENED", "DUE",    "REVIEWERS", "JUSTIFICATION"};
    const struct lapse_list_objects_args args = {.page_token = cli->page_token};
    return cli_list_print(cli, &cli_reviews, &args,
                          &(struct cli_table){9, titles, add_row, "No review is open.",
                                              .shows = cli_given(cli, "overdue") ? is_overdue : NULL});
}

static int cmd_break_glass_close(struct cli *cli)
{
    bool misused = strcmp(cli_text(cli, "verdict"), "misused") == 0;
    struct lapse_close_review_args args = {.request_id = cli_text(cli, "request-id"),
                                           .grant_id = cli->operands[0],
                                           .verdict = misused ? LAPSE_REVIEW_MISUSED : LAPSE_REVIEW_JUSTIFIED,
                                           .comment = cli_text(cli, "reason")};
    struct lapse_change change;
    struct lapse_error error;
    lapse_result result = lapse_close_review(cli->client, &args, cli->timeout_ms, &change, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    return output_change(cli, args.grant_id, misused ? "is reviewed as misused" : "is reviewed as justified", &change);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag break_glass_list_flags[] = {
    {
        .name = "overdue",
        .kind = CLI_SWITCH,
        .help = "only overdue reviews, which block new requests by the break-glass grant's requester and subject",
    },
    END,
};
EXAMPLES(break_glass_list_examples) = {
    {.what = "list all open reviews", .text = "lapse break-glass list", .as = ONCALL, .grant = "REVIEW"},
    {
        .what = "list the overdue reviews, which block new requests",
        .text = "lapse break-glass list --overdue",
        .as = ONCALL,
    },
    NO_EXAMPLES,
};
const struct cli_command command_break_glass_list = {
    .name = "break-glass list",
    .operands = "",
    .summary = "list the open reviews of break-glass (emergency) grants",
    .details = "Each break-glass grant must be reviewed within the time that its rule specifies. After that time, its "
               "requester and subject cannot request access until the review is closed. Requires the operator, "
               "auditor or approver role.",
    .flags = break_glass_list_flags,
    .examples = break_glass_list_examples,
    .run = cmd_break_glass_list,
    .remote = true,
    .reads = true,
};

static const struct cli_flag break_glass_close_flags[] = {
    {
        .name = "verdict",
        .value = "VERDICT",
        .kind = CLI_CHOICE,
        .choices = "justified misused",
        .required = true,
        .help = "justified or misused",
    },
    {
        .name = "reason",
        .value = "TEXT",
        .kind = CLI_TEXT,
        .required = true,
        .help = "your findings, which are recorded in the audit log",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(break_glass_close_examples) = {
    {
        .what = "record that the access was justified",
        .text = "lapse break-glass close $GRANT --verdict justified --reason \"restored 14 orders, INC-4711\"",
        .as = ONCALL,
        .grant = "REVIEW",
    },
    {
        .what = "record that the access was misused",
        .text = "lapse break-glass close $GRANT --verdict misused --reason \"there was no incident\"",
        .as = ONCALL,
        .grant = "REVIEW",
    },
    NO_EXAMPLES,
};
const struct cli_command command_break_glass_close = {
    .name = "break-glass close",
    .operands = GRANT_ID,
    .operands_min = 1,
    .operands_max = 1,
    .summary = "close a break-glass grant's review, with a verdict",
    .details = "Only an approver whom the rule names as a reviewer may close the review. The grant's requester, "
               "subject and approvers may not.",
    .flags = break_glass_close_flags,
    .examples = break_glass_close_examples,
    .run = cmd_break_glass_close,
    .remote = true,
};
