/* lapse why: collects refusals from all nodes, and explains each by the history of the subject's grants.
 *
 *   cluster_status --> members --> all endpoints are queried concurrently --> refusals, and the current verdict
 *                                                                         --> nodes without a response are listed
 *   audit query --> the last change of a matching grant before each refusal
 *
 * An enforcement point caches only active grants, so it cannot distinguish a revoked grant from one that never existed.
 * The audit log can, and a node returns only the records that the caller may read. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/inactive_grant.h"
#include "client/cli/node_queries.h"
#include "client/cli/output.h"
#include "proto/grant/grant.h"
#include "proto/grant/reasons.h"

/* How much later than a denial its cause may be recorded. The time of a point's denial is an estimate, and the events
 * of a bulk revocation or of many expiries follow their effect. */
#define RECORD_DELAY_MS 5000
#define EVENTS_MAX 200 /* Number of events to search for the cause of one denial, newest first. */

/* --- Querying all nodes ------------------------------------------------------------------------------------------- */

static void on_response(void *query, const struct lapse_explanation *response, const struct lapse_error *error)
{
    node_query_complete(query, response, response == NULL ? 0 : response->node_id, error);
}

static lapse_result start_query(struct node_query *query, const void *args, uint32_t timeout_ms,
                                struct lapse_error *error)
{
    return lapse_explain_async(query->client, args, timeout_ms, on_response, query, NULL, error);
}

/* --- Merging the refusals of all nodes ---------------------------------------------------------------------------- */

struct refusal_row {
    const struct lapse_refusal *refusal;
    uint64_t node_id;
    int64_t distance_ms; /* Difference between the time of this denial and the time given by --at. */
};

static int by_distance(const void *a, const void *b)
{
    const struct refusal_row *one = a, *other = b;
    if (one->distance_ms != other->distance_ms)
        return one->distance_ms < other->distance_ms ? -1 : 1;
    return one->refusal->last_ms > other->refusal->last_ms ? -1 : one->refusal->last_ms < other->refusal->last_ms;
}

static int64_t distance_ms(const struct lapse_refusal *refusal, int64_t at_ms)
{
    return at_ms < refusal->first_ms  ? refusal->first_ms - at_ms
           : at_ms > refusal->last_ms ? at_ms - refusal->last_ms
                                      : 0;
}

/* Returns all refusals, sorted by their distance to `at_ms`. The caller frees the array. */
static struct refusal_row *collect_refusals(const struct node_queries *nodes, int64_t at_ms, size_t *n)
{
    struct refusal_row *rows = mem_calloc(nodes->n_answered * LIMIT_PAGE + 1, sizeof *rows);
    *n = 0;
    for (size_t i = 0; i < nodes->n_answered; i++) {
        const struct lapse_explanation *response = nodes->answered[i]->response;
        for (size_t j = 0; j < response->n_refusals; j++)
            rows[(*n)++] = (struct refusal_row){&response->refusals[j], response->node_id,
                                                distance_ms(&response->refusals[j], at_ms)};
    }
    qsort(rows, *n, sizeof *rows, by_distance);
    return rows;
}

/* --- The history of the subject's grants -------------------------------------------------------------------------- */

struct history {
    struct cli *cli;
    int64_t now_ms;
    bool is_unavailable; /* A query has failed, so no further one is sent. */
};

/* A denied access, and its cluster time. */
struct denial {
    const char *subject, *resource, *action;
    int64_t time_ms;
};

static bool covers_denial(const json_t *event, const struct denial *denial)
{
    return audit_contains(audit_member(event, "grant.actions"), denial->action) &&
           resource_covers(slice_str(audit_text(event, "grant.resource")), slice_str(denial->resource));
}

/* Returns whether the event took effect before the denial. A later end of a grant that had started by then also counts,
 * because the denial shows that the grant was no longer in effect. */
static bool precedes_denial(const json_t *event, const struct denial *denial)
{
    const int64_t activated_ms = audit_number(event, "grant.activated_ms");
    return audit_moment(event) <= denial->time_ms || (activated_ms != 0 && activated_ms <= denial->time_ms);
}

/* Returns the last event before the denial that changed the state of a grant for the denied access, or NULL. The caller
 * releases the event. */
static json_t *find_last_change(struct history *history, const struct denial *denial)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_REQUESTED, LAPSE_EVENT_APPROVED, LAPSE_EVENT_ACTIVATED,
                                                  LAPSE_EVENT_EXPIRED,   LAPSE_EVENT_REVOKED,  LAPSE_EVENT_COMPLETED,
                                                  LAPSE_EVENT_EXHAUSTED, LAPSE_EVENT_DENIED,   LAPSE_EVENT_CANCELLED,
                                                  LAPSE_EVENT_TIMED_OUT};
    char token[sizeof history->cli->page_token] = "";
    const struct lapse_audit_query_args args = {.filter = {.subject = denial->subject,
                                                           .resource = denial->resource,
                                                           .covering = true,
                                                           .types = types,
                                                           .n_types = ARRAY_LEN(types),
                                                           .to_ms = denial->time_ms + RECORD_DELAY_MS},
                                                .page_size = EVENTS_MAX,
                                                .page_token = token,
                                                .descending = true};
    struct lapse_audit_page page;
    struct lapse_error error;
    json_t *event = NULL;
    if (history->is_unavailable)
        return NULL;
    size_t n_searched = 0;
    do {
        if (!lapse_is_ok(lapse_audit_query(history->cli->client, &args, history->cli->timeout_ms, &page, &error))) {
            if (error.code == LAPSE_INVALID_ARGUMENT) /* No grant can have an invalid subject or resource. */
                return NULL;
            history->is_unavailable = true;
            output_escaped(stderr,
                           "lapse: cannot read the audit log, so earlier grants are missing from this output: %s\n",
                           error.message);
            return NULL;
        }
        for (size_t i = 0; i < page.n_records && event == NULL; i++) {
            event = audit_event_json(slice_of(page.records[i].event.data, page.records[i].event.len), NULL, &error);
            if (!covers_denial(event, denial) || !precedes_denial(event, denial)) {
                json_decref(event);
                event = NULL;
            }
        }
        n_searched += page.n_records;
        (void)snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_audit_page_free(&page);
    } while (event == NULL && n_searched < EVENTS_MAX && *token != '\0');
    return event;
}

/* Returns whether a check's verdict implies that no active grant covered the resource and the action. */
static bool lacks_active_grant(const char *verdict)
{
    return strcmp(verdict, "NO_GRANT") == 0 || strcmp(verdict, "NOT_ACTIVE") == 0 ||
           strcmp(verdict, "OTHER_RESOURCE") == 0 || strcmp(verdict, "OTHER_ACTION") == 0;
}

/* Prints why a check was denied with `verdict`. `grant_id` is the check's nearest grant, or "". */
static void print_cause(struct history *history, const struct denial *denial, const char *verdict, const char *grant_id)
{
    FILE *out = history->cli->out;
    json_t *event = lacks_active_grant(verdict) ? find_last_change(history, denial) : NULL;
    struct inactive_grant inactive;
    if (inactive_grant_from_event(event, &inactive)) {
        inactive_grant_print(out, &inactive, history->now_ms);
    } else if (strcmp(verdict, "OTHER_RESOURCE") == 0 || (strcmp(verdict, "NOT_ACTIVE") == 0 && *grant_id == '\0')) {
        output_text(out, reason_text("NO_GRANT"));
    } else {
        output_escaped(out, "%s%s%s", reason_text(verdict), *grant_id != '\0' ? "; grant " : "", grant_id);
    }
    json_decref(event);
}

/* --- Text output -------------------------------------------------------------------------------------------------- */

static void print_when(FILE *out, const struct lapse_refusal *refusal, int64_t now_ms)
{
    const struct output_time first = output_time(refusal->first_ms, now_ms),
                             last = output_time(refusal->last_ms, now_ms);
    if (strcmp(first.text, last.text) != 0)
        output_escaped(out, "%s to ", first.text);
    output_escaped(out, "%s: refused", last.text);
    if (refusal->count > 1)
        fprintf(out, " %" PRIu64 " times", refusal->count);
}

/* Prints a refusal. If it occurred several times, the cause is that at the time closest to `at_ms`. */
static void print_refusal(struct history *history, const struct refusal_row *row, int64_t at_ms)
{
    FILE *out = history->cli->out;
    const struct lapse_refusal *refusal = row->refusal;
    const struct denial denial = {refusal->subject, refusal->resource, refusal->action,
                                  min_i64(max_i64(at_ms, refusal->first_ms), refusal->last_ms)};
    print_when(out, refusal, history->now_ms);
    if (*refusal->point != '\0')
        output_escaped(out, " by enforcement point %s\n", refusal->point);
    else
        output_escaped(out, " by node %" PRIu64 ", call %s\n", row->node_id,
                       *refusal->call == '\0' ? "-" : refusal->call);
    if (*refusal->resource != '\0')
        output_escaped(out, "  what: %s, %s, for %s\n", refusal->resource, refusal->action, refusal->subject);
    fputs("  why:  ", out);
    if (*refusal->message != '\0')
        output_text(out, refusal->message);
    else
        print_cause(history, &denial, refusal->reason, refusal->grant_id);
    fputc('\n', out);
}

static void print_refusals(struct history *history, const struct refusal_row *rows, size_t n, int64_t at_ms)
{
    const struct cli *cli = history->cli;
    const size_t limit = cli_given(cli, "limit") ? (size_t)cli_number(cli, "limit") : 5;
    for (size_t i = 0; i < n && i < limit; i++)
        print_refusal(history, &rows[i], at_ms);
    if (n > limit)
        fprintf(cli->out, "%zu more: --limit %zu shows them\n", n - limit, n);
    if (n == 0)
        fputs("No refusal is recorded.\n", cli->out);
}

/* Prints the result of a check at the current time, and the next step. */
static void print_now(struct history *history, const struct lapse_explanation *response)
{
    const struct cli *cli = history->cli;
    const struct denial denial = {response->subject, cli->operands[cli->n_operands - 2],
                                  cli->operands[cli->n_operands - 1], response->time_ms};
    const char *reason = output_reason(response->verdict, &response->grant);
    struct inactive_grant inactive;
    char duration[32];
    if (strcmp(response->verdict, "ALLOWS") == 0) {
        duration_format(response->valid_for_ms, duration, sizeof duration);
        output_escaped(cli->out, "Now: allowed by grant %s, for %s more.\n", response->grant.id, duration);
        return;
    }
    if (output_awaits_login(&response->grant) && strcmp(response->verdict, "NOT_ACTIVE") == 0) {
        output_escaped(
            cli->out,
            "Now: denied. Grant %s is approved, and starts when %s logs in for the first time (lapse login).\n",
            response->grant.id, response->subject);
        return;
    }
    fputs("Now: denied, ", cli->out);
    if (inactive_grant_from_check(response->verdict, &response->grant, response->time_ms, &inactive))
        inactive_grant_print(cli->out, &inactive, response->time_ms);
    else
        print_cause(history, &denial, reason, strcmp(reason, "NO_GRANT") == 0 ? "" : response->grant.id);
    fputc('\n', cli->out);
    output_advice(cli->out, reason,
                  &(struct reason_case){denial.resource, denial.action, response->grant.id,
                                        cli->n_operands == 3 ? response->subject : NULL});
}

/* The current verdict comes first, unless --at selects an earlier time. */
static void print_all(struct cli *cli, const struct lapse_explanation *any, const struct refusal_row *rows, size_t n,
                      int64_t at_ms)
{
    struct history history = {cli, any->time_ms};
    const bool has_verdict = *any->verdict != '\0';
    if (has_verdict && !cli_given(cli, "at")) {
        print_now(&history, any);
        fputc('\n', cli->out);
    }
    print_refusals(&history, rows, n, at_ms);
    if (has_verdict && cli_given(cli, "at")) {
        fputc('\n', cli->out);
        print_now(&history, any);
    }
}

/* --- The command -------------------------------------------------------------------------------------------------- */

static int print_explanation(struct cli *cli, const struct node_queries *nodes)
{
    const struct lapse_explanation *any = nodes->answered[0]->response;
    int64_t at_ms = cli_number(cli, "at");
    size_t n = 0;
    at_ms = at_ms > 0 ? at_ms : any->time_ms + at_ms;
    struct refusal_row *rows = collect_refusals(nodes, at_ms, &n);
    for (size_t i = 0; i < nodes->n_answered && cli_output(cli) == CLI_JSON; i++)
        output_json_message(cli->out, &schema_explanation, nodes->answered[i]->response);
    if (cli_output(cli) != CLI_JSON)
        print_all(cli, any, rows, n, at_ms);
    free(rows);
    for (size_t i = 0; i < nodes->status.n_nodes; i++) {
        const char *cause = node_queries_explain_absence(nodes, &nodes->status.nodes[i]);
        if (cause != NULL)
            output_escaped(stderr,
                           "Node %" PRIu64 " was not queried, so its refusals are missing from this output: %s.\n",
                           nodes->status.nodes[i].id, cause);
    }
    return n > 0 ? CLI_OK : CLI_NO_MATCH;
}

static int cmd_why(struct cli *cli)
{
    bool is_general = cli->n_operands < 2;
    const struct lapse_explain_args args = {.subject = cli->n_operands % 2 == 1 ? cli->operands[0] : NULL,
                                            .resource = is_general ? NULL : cli->operands[cli->n_operands - 2],
                                            .action = is_general ? NULL : cli->operands[cli->n_operands - 1],
                                            .at_ms = cli_number(cli, "at")};
    struct lapse_error error;
    struct node_queries *nodes = NULL;
    const struct node_call call = {start_query, &args, &schema_explanation, sizeof(struct lapse_explanation)};
    const int code =
        lapse_is_ok(node_queries_run(cli, &call, &nodes, &error)) ? print_explanation(cli, nodes) : cli_fail(&error);
    node_queries_free(nodes);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag why_flags[] = {
    {
        .name = "at",
        .value = "TIME",
        .kind = CLI_TIME_PAST,
        .help = "list the refusals closest to this time first (default: the newest first)",
    },
    {.name = "limit", .value = "N", .kind = CLI_NUMBER, .help = "show this many refusals (default: 5)"},
    END,
};
EXAMPLES(why_examples) = {
    {
        .what = "explain why your access was denied",
        .text = "lapse why db/prod/orders read",
        .as = DEV,
        .exit = CLI_NO_MATCH,
    },
    {
        .what = "explain why dev2 was denied access yesterday",
        .text = "lapse why user:dev2 db/prod/orders read --at 1d",
        .as = OPERATOR,
        .exit = -1,
    },
    {.what = "list all refusals of dev2", .text = "lapse why user:dev2", .as = OPERATOR, .exit = -1},
    NO_EXAMPLES,
};
const struct cli_command command_why = {
    .name = "why",
    .operands = "[SUBJECT] [RESOURCE ACTION]",
    .operands_max = 3,
    .summary = "explain why access was denied, and what to do about it",
    .details =
        "Shows the result of a current access check, and lists the refusals that the nodes and enforcement points "
        "have recorded, with their time, count, source and reason. If a grant for the access was revoked or had "
        "expired, the reason names that grant, with the time, the user who revoked it and that user's reason. "
        "Without SUBJECT, the command reports on you; operators and auditors may query other subjects. Without "
        "RESOURCE and ACTION, it shows all refusals of the subject.\n\n"
        "Each node stores its own refusals, by default for 30 days, so --endpoints should list all nodes. A "
        "message on standard error names the nodes that were not queried. The exit code is 6 if no refusal is "
        "recorded. That does not prove that there was none, because a crash loses the refusals of the last 10 s.",
    .flags = why_flags,
    .examples = why_examples,
    .run = cmd_why,
    .remote = true,
};
