/* lapse audit undo: prints the commands that undo a person's changes. */
#include <inttypes.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/known_name.h"
#include "client/cli/output.h"
#include "client/cli/flags.h"
#include "client/audit/records/record_source.h"
#include "client/audit/reports/undo.h"
#include "client/lib/api.h"
#include "client/lib/text/value.h"

/* Adds the operands to `actors` in canonical form, as they appear in records. */
static lapse_result resolve_actors(struct cli *cli, json_t *actors, struct lapse_error *error)
{
    for (int i = 0; i < cli->n_operands; i++) {
        const struct lapse_find_args args = {.kind = LAPSE_LOCK_SUBJECT, .name = cli->operands[i]};
        struct lapse_found found;
        lapse_result result = lapse_find(cli->client, &args, cli->timeout_ms, &found, error);
        if (!lapse_is_ok(result))
            return result;
        json_object_set_new(actors, found.name, json_true());
        lapse_found_free(&found);
    }
    return lapse_ok();
}

static void add_record(void *undo, const struct lapse_audit_record *record)
{
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    if (event != NULL)
        undo_add(undo, event);
    json_decref(event);
}

/* Reads changes from the first record, because the state before the person's change may be old. */
static lapse_result read_changes(struct cli *cli, struct undo *undo, struct lapse_error *error)
{
    static const enum lapse_event_type changes[] = {LAPSE_EVENT_INITIALIZED,
                                                    LAPSE_EVENT_ROLES_CHANGED,
                                                    LAPSE_EVENT_LOCKED,
                                                    LAPSE_EVENT_UNLOCKED,
                                                    LAPSE_EVENT_POLICY_APPLIED,
                                                    LAPSE_EVENT_POLICY_REMOVED,
                                                    LAPSE_EVENT_ELIGIBILITY_PUT,
                                                    LAPSE_EVENT_ELIGIBILITY_CERTIFIED,
                                                    LAPSE_EVENT_ELIGIBILITY_ENDED,
                                                    LAPSE_EVENT_DOMAINS_CHANGED,
                                                    LAPSE_EVENT_ISSUER_PUT,
                                                    LAPSE_EVENT_ISSUER_REMOVED,
                                                    LAPSE_EVENT_ACCOUNT_BOUND,
                                                    LAPSE_EVENT_ACCOUNT_REMOVED};
    static const struct lapse_audit_callbacks callbacks = {add_record, NULL};
    struct record_source source;
    lapse_result result = record_source_open(cli->client, cli->timeout_ms, &source, error);
    if (!lapse_is_ok(result))
        return result;
    if (source.range.first > 1)
        fprintf(stderr,
                "lapse: the nodes have no records before %" PRIu64
                ", so earlier state may be missing from this output; find it with `lapse audit query --archive DIR`\n",
                source.range.first);
    const struct lapse_audit_tail_args wanted = {
        {.types = changes, .n_types = ARRAY_LEN(changes)}, source.range.first, source.range.last};
    result = record_source_read(cli->client, cli->timeout_ms, &wanted, &callbacks, undo, error);
    record_source_close(&source);
    return result;
}

static void collect_grant(void *undo, const struct lapse_grant *live)
{
    json_t *grant = message_json(&schema_grant, live);
    undo_add_live(undo, grant);
    json_decref(grant);
}

static void print_step(struct cli *cli, json_t *step)
{
    char when[VALUE_TIME_SIZE];
    if (cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out, json_incref(step));
        return;
    }
    output_escaped(cli->out, "\n# %s, record %" PRId64 ", ",
                   value_format_moment(audit_number(step, "time_ms"), true, when), audit_number(step, "revision"));
    output_escaped(cli->out, "%s: %s\n", audit_text(step, "actor"), audit_text(step, "what"));
    output_escaped(cli->out, "%s\n", audit_text(step, "command"));
}

static int print_steps(struct cli *cli, const struct undo *undo)
{
    json_t *steps = undo_steps(undo), *step;
    size_t i, n = json_array_size(steps);
    if (n > 0 && cli_output(cli) != CLI_JSON)
        fputs("# Nothing was changed yet. Review each command, and run the ones that are correct. The newest change is "
              "listed first.\n",
              cli->out);
    json_array_foreach (steps, i, step) {
        print_step(cli, step);
    }
    json_decref(steps);
    if (n > 0)
        return CLI_OK;
    fputs("lapse: nothing to undo: no change that these principals made in this period is still in effect\n", stderr);
    for (int j = 0; j < cli->n_operands; j++)
        known_name_warn(cli, LAPSE_LOCK_SUBJECT, cli->operands[j]);
    return CLI_NO_MATCH;
}

static int cmd_audit_undo(struct cli *cli)
{
    static const enum lapse_grant_state states[] = {LAPSE_STATE_APPROVED, LAPSE_STATE_ACTIVE};
    static const struct lapse_filter live = {.states = states, .n_states = ARRAY_LEN(states)};
    struct cli_period period;
    struct lapse_error error;
    int code = cli_period_parse(cli, &period);
    if (code != CLI_OK)
        return code;
    json_t *actors = json_object();
    struct undo *undo = undo_new(actors, period.from_ms, period.to_ms);
    lapse_result result = resolve_actors(cli, actors, &error);
    if (lapse_is_ok(result))
        result = read_changes(cli, undo, &error);
    if (lapse_is_ok(result))
        result = record_source_grants(cli->client, cli->timeout_ms, &live, collect_grant, undo, NULL, &error);
    code = lapse_is_ok(result) ? print_steps(cli, undo) : cli_fail(&error);
    undo_free(undo);
    json_decref(actors);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag audit_undo_flags[] = {
    {
        .name = "from",
        .value = "TIME",
        .kind = CLI_TIME_PAST,
        .help = "only changes made since this time, for example -2d (default: all changes)",
    },
    {.name = "to", .value = "TIME", .kind = CLI_TIME_PAST, .help = "only changes made before this time"},
    END,
};
EXAMPLES(audit_undo_examples) = {
    {
        .what = "write a script that undoes the changes made with a stolen certificate; review it before you run it",
        .text = "lapse audit undo user:oncall --from -2d >undo.sh",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_undo = {
    .name = "audit undo",
    .operands = "PRINCIPAL...",
    .operands_min = 1,
    .operands_max = CLI_OPERANDS_MAX,
    .summary = "print the commands that undo a principal's changes",
    .details = "Use this command after an account was compromised. It finds the roles, locks, policies, eligibility, "
               "issuers, released names, local domains and active grants that are still as the principal left them. "
               "It then prints the commands that restore the earlier state, but changes nothing itself.\n\n"
               "Specify every principal that the intruder may have used, and every principal that received roles from "
               "them. Revoked grants cannot be restored; `lapse audit query --actor PRINCIPAL --type REVOKED` lists "
               "them. Requires the operator or auditor role. The exit code is 6 if there is nothing to undo.",
    .flags = audit_undo_flags,
    .examples = audit_undo_examples,
    .run = cmd_audit_undo,
    .remote = true,
};
