/* lapse task list and show. A task is a set of grants that share a budget and end together. `lapse revoke` ends a
 * task. */
#include <inttypes.h>

#include "base/duration.h"
#include "base/escaped_output.h"
#include "client/cli/command.h"
#include "client/cli/lists.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"
#include "proto/grant/grant.h"

static const char *state_of(const struct lapse_task *task)
{
    static const char *const names[] = {"UNKNOWN", "ACTIVE", "EXPIRED", "REVOKED", "COMPLETED"};
    return names[task->state <= LAPSE_TASK_COMPLETED ? task->state : 0];
}

struct amount {
    char text[48];
};

/* Formats an amount as "3 of 50", or as "3" if there is no limit. */
static struct amount format_amount(uint32_t spent, uint32_t budget, bool is_limited)
{
    struct amount out;
    snprintf(out.text, sizeof out.text, is_limited ? "%" PRIu32 " of %" PRIu32 : "%" PRIu32, spent, budget);
    return out;
}

/* --- list --------------------------------------------------------------------------------------------------------- */

static void add_task(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_task *task = item;
    char end[96] = "", refused[16];
    if (task->approved_ms != 0 || task->ended_ms != 0)
        value_format_time(task->ended_ms != 0 ? task->ended_ms : task->deadline_ms, now_ms, end, sizeof end);
    snprintf(refused, sizeof refused, "%" PRIu32, task->refused);
    output_table_strings(table, task->id, state_of(task), task->agent,
                         task->budget.uses > 0 ? format_amount(task->uses, task->budget.uses, true).text : "",
                         format_amount(task->helpers, task->budget.helpers, true).text, refused, end, task->description,
                         NULL);
}

static bool is_active(const void *arg, const void *item)
{
    (void)arg;
    return ((const struct lapse_task *)item)->state == LAPSE_TASK_ACTIVE;
}

static int cmd_list(struct cli *cli)
{
    static const char *const titles[] = {"TASK", "STATE", "AGENT", "USES", "HELPERS", "REFUSED", "END", "FOR"};
    const struct lapse_list_objects_args args = {
        .page_size = LIMIT_PAGE, .page_token = cli->page_token, .mine = cli_given(cli, "mine")};
    const bool all = cli_given(cli, "all");
    return cli_list_print(cli, &cli_tasks, &args,
                          &(struct cli_table){8, titles, add_task, all ? "No tasks." : "No task is active.",
                                              .shows = all ? NULL : is_active});
}

/* --- show --------------------------------------------------------------------------------------------------------- */

static void print_task(FILE *out, const struct lapse_task *task, int64_t now_ms)
{
    static const char *const titles[] = {"REFUSED", "TO", "WHEN", "BY", "REASON"};
    const struct lapse_task_budget *budget = &task->budget;
    char text[256], time[64];
    output_escaped(out, "task %s  %s\n", task->id, state_of(task));
    output_line(out, "for", task->description);
    output_line(out, "agent", task->agent);
    output_line(out, "requester", strcmp(task->requester, task->agent) == 0 ? "" : task->requester);
    output_line(out, "responsible", task->responsible);
    snprintf(text, sizeof text, "%s, rule %s", task->policy, task->rule);
    output_line(out, "policy", text);
    output_line(out, "uses", budget->uses > 0 ? format_amount(task->uses, budget->uses, true).text : "not counted");
    output_line(out, "helpers", format_amount(task->helpers, budget->helpers, true).text);
    output_line(out, "requests", format_amount(task->requests, budget->requests, budget->requests > 0).text);
    duration_format(budget->time_ms, time, sizeof time);
    snprintf(text, sizeof text, "%s%s", time, task->approved_ms == 0 ? ", once its first grant is decided" : "");
    output_line(out, "time", text);
    output_line_time(out, "began", task->started_ms, now_ms);
    output_line_time(out, "deadline", task->approved_ms == 0 ? 0 : task->deadline_ms, now_ms);
    output_line(out, "manual approval", task->manual_approval_reason);
    output_line_time(out, "ended", task->ended_ms, now_ms);
    output_line(out, "ended by", task->ended_by);
    output_line(out, "reason", task->reason);
    snprintf(text, sizeof text, "%" PRIu64 " (lapse barrier %" PRIu64 ")", task->barrier_id, task->barrier_id);
    output_line(out, "revocation", task->barrier_id == 0 ? "" : text);
    if (task->n_refusals == 0)
        return;

    struct output_table *table = output_table_new(5, titles);
    for (size_t i = 0; i < task->n_refusals; i++) {
        const struct lapse_task_refusal *refusal = &task->refusals[i];
        value_format_time(refusal->time_ms, now_ms, text, sizeof text);
        output_table_strings(table, refusal->resource, refusal->subject, text, refusal->by, refusal->reason, NULL);
    }
    fputc('\n', out);
    output_table_print(table, out, "");
    output_table_free(table);
    if (task->refused > task->n_refusals)
        fprintf(out, "and %zu earlier\n", task->refused - task->n_refusals);
}

static void add_grant(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_grant *grant = item;
    const bool is_held = grant->needs_manual_approval && grant->state == LAPSE_STATE_PENDING;
    (void)now_ms;
    output_table_strings(
        table, grant->id, is_held ? "HELD" : lapse_grant_state_name(grant->state), grant->subject, grant->resource,
        format_amount(grant->uses, 0, false).text,
        *grant->manual_approval_reason != '\0' && is_held ? grant->manual_approval_reason : grant->reason, NULL);
}

static int cmd_show(struct cli *cli)
{
    static const char *const titles[] = {"GRANT", "STATE", "SUBJECT", "RESOURCE", "USES", "NOTE"};
    struct grant_id parsed;
    char id[GRANT_ID_TEXT_SIZE];
    struct lapse_task_list found;
    struct lapse_error error;
    if (!lapse_is_ok(grant_id_parse(slice_str(cli->operands[0]), &parsed)))
        return cli_usage_error(cli, "a task id has 26 characters; see `lapse task list`");
    grant_id_format(parsed, id);
    if (!lapse_is_ok(lapse_list_tasks(cli->client, &(struct lapse_list_objects_args){.prefix = id}, cli->timeout_ms,
                                      &found, &error)))
        return cli_fail(&error);
    const bool exists = found.n_tasks > 0;
    if (exists && cli_output(cli) == CLI_JSON)
        output_json_message(cli->out, &schema_task, found.tasks);
    else if (exists && cli_output(cli) == CLI_ID)
        output_escaped(cli->out, "%s\n", id);
    else if (exists)
        print_task(cli->out, found.tasks, found.time_ms);
    lapse_task_list_free(&found);
    if (!exists) {
        (void)lapse_fail(&error, LAPSE_NOT_FOUND,
                         "task %s was not found among the tasks that you may see; try `lapse task list --all`, or "
                         "`lapse evidence` if it ended some time ago",
                         id);
        return cli_fail(&error);
    }
    if (cli_output(cli) != CLI_TABLE)
        return CLI_OK;
    const struct lapse_list_args args = {
        .filter = {.task_id = id}, .page_size = LIMIT_PAGE, .page_token = cli->page_token};
    fputc('\n', cli->out);
    return cli_list_print(cli, &cli_grants, &args, &(struct cli_table){6, titles, add_grant, "No grants."});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag list_flags[] = {
    {.name = "all", .kind = CLI_SWITCH, .help = "also list tasks that ended recently"},
    {
        .name = "mine",
        .kind = CLI_SWITCH,
        .help = "only tasks in which you are the AI agent, a helper, the requester or the responsible person",
    },
    END,
};
EXAMPLES(list_examples) = {
    {.what = "list the active tasks of AI agents", .text = "lapse task list", .as = OPERATOR},
    {.what = "list your own tasks, including those that have ended", .text = "lapse task list --mine --all", .as = DEV},
    NO_EXAMPLES,
};
const struct cli_command command_task_list = {
    .name = "task list",
    .operands = "",
    .summary = "list the tasks of AI agents, with their budget usage",
    .details = "A task is a group of grants that belong to an AI agent and its helpers. The grants share one budget, "
               "which a policy rule defines. `lapse revoke` with the task's id revokes all of them. Operators, "
               "auditors and approvers see all tasks. Other users see their own tasks.",
    .flags = list_flags,
    .examples = list_examples,
    .run = cmd_list,
    .remote = true,
    .reads = true,
};

EXAMPLES(show_examples) = {
    {
        .what = "show one task (exit code 3 if the grant did not start a task)",
        .text = "lapse task show $GRANT",
        .as = OPERATOR,
        .grant = "ACTIVE",
        .exit = CLI_NOT_FOUND,
    },
    NO_EXAMPLES,
};
const struct cli_command command_task_show = {
    .name = "task show",
    .operands = "TASK-ID",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "show a task's budget, rejected requests, grants and pending approvals",
    .details = "A task has the id of its first grant. With --output json, the command prints only the task; use "
               "`lapse list --task-id` to list its grants.",
    .examples = show_examples,
    .run = cmd_show,
    .remote = true,
    .reads = true,
};
