/* lapse denials: lists the access that enforcement points have denied and terminated, or would have while observing. */
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/denial_source.h"
#include "client/cli/output.h"

#define DEFAULT_PERIOD_MS (24LL * 3600 * 1000)

static const char *text_or_dash(const json_t *row, const char *member)
{
    return *audit_text(row, member) == '\0' ? "-" : audit_text(row, member);
}

static void add_count(struct output_table *table, const json_t *row, const char *member)
{
    const bool is_bound = json_is_true(json_object_get(row, "approximate")) && audit_number(row, member) > 0;
    output_table_cell(table, "%s%lld", is_bound ? "<=" : "", (long long)audit_number(row, member));
}

static void print_table(FILE *out, const json_t *document)
{
    static const char *const titles[] = {"SUBJECT", "RESOURCE", "ACTION",     "REASON",
                                         "MODE",    "DENIED",   "TERMINATED", "REMEDY"};
    struct output_table *table = output_table_new(ARRAY_LEN(titles), titles);
    char period[AUDIT_PERIOD_SIZE];
    const json_t *item;
    size_t i;
    json_array_foreach (json_object_get(document, "denials"), i, item) {
        output_table_strings(table, text_or_dash(item, "subject"), text_or_dash(item, "resource"),
                             text_or_dash(item, "action"), audit_text(item, "reason"),
                             json_is_true(json_object_get(item, "observed")) ? "observed" : "enforced", NULL);
        add_count(table, item, "denied");
        add_count(table, item, "terminated");
        if (*audit_text(item, "remedy") != '\0')
            output_table_strings(table, audit_text(item, "remedy"), NULL);
        else
            output_table_cell(table, "(%s)", audit_text(item, "explanation"));
    }
    (void)output_table_print(table, out, "No denial is recorded.");
    output_table_free(table);
    const bool is_complete = json_is_true(json_object_get(document, "complete"));
    output_escaped(out, "\nThe counts for %s are %s\n",
                   audit_period(audit_number(document, "since_ms"), audit_number(document, "until_ms"), period),
                   is_complete ? "complete." : "INCOMPLETE:");
    json_array_foreach (json_object_get(document, "gaps"), i, item)
        output_escaped(out, "  %s: %s\n", audit_text(item, "cause"), audit_text(item, "detail"));
}

static int cmd_denials(struct cli *cli)
{
    const struct denial_selection selection = {
        .resource = cli_given(cli, "resource") ? cli_text(cli, "resource") : "",
        .since_ms = cli_given(cli, "since") ? cli_number(cli, "since") : cli_number(cli, "until") - DEFAULT_PERIOD_MS,
        .until_ms = cli_number(cli, "until")};
    struct lapse_error error;
    json_t *document = NULL;
    if (cli_output(cli) == CLI_ID)
        return cli_usage_error(cli, "denials have no IDs; use --output table or --output json");
    if (!lapse_is_ok(denial_source_read(cli, &selection, &document, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out, document);
    } else {
        print_table(cli->out, document);
        json_decref(document);
    }
    return CLI_OK;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag denials_flags[] = {
    {
        .name = "resource",
        .value = "PATTERN",
        .kind = CLI_TEXT,
        .help = "only denials of this resource; a path that ends in /* selects everything below it",
    },
    {
        .name = "since",
        .value = "TIME",
        .kind = CLI_TIME_PAST,
        .help = "the start of the period (default: 24 hours before its end)",
    },
    {.name = "until", .value = "TIME", .kind = CLI_TIME_PAST, .help = "the end of the period (default: now)"},
    END,
};
EXAMPLES(denials_examples) = {
    {
        .what = "list the users that were denied at a site in the last week, or would have been",
        .text = "lapse denials --resource 'web/wiki/*' --since 7d",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_denials = {
    .name = "denials",
    .operands = "",
    .summary = "list the access that enforcement points have denied, or would deny",
    .details =
        "Adds up the denied checks and the terminated connections and sessions of all enforcement points, by subject, "
        "resource, action and reason. The mode \"observed\" means that an observing agent has permitted the access, "
        "and would have denied or terminated it. The remedy is the request that would allow the access; replace WHY "
        "with a reason. A request that a point could not map has no resource, and is listed for every resource of "
        "that point. A count with \"<=\" may include denials shortly before or after the period.\n\n"
        "The last lines state whether the counts are complete, and name each gap. The exit code is 0 in both cases. "
        "The command waits until the connected points have sent their latest denials, which usually takes a second. "
        "It requires the operator or auditor role.\n\n"
        "With --output json, it prints one object with complete, gaps and denials. A denial has subject, resource, "
        "action, reason, observed, denied, terminated, remedy, explanation, points, first_ms, last_ms and approximate. "
        "A gap has cause, point, time_ms, until_ms and detail.",
    .flags = denials_flags,
    .examples = denials_examples,
    .run = cmd_denials,
    .remote = true,
};
