/* lapse review: gathers eligibility, roles, active grants and the grants that ended in the period, and prints the
 * findings of review_analysis.c. */
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/audit/records/record_source.h"
#include "client/audit/records/review_analysis.h"
#include "client/audit/records/use_source.h"
#include "client/rpc.h"

#define ID_SIZE 27

/* The period in which a grant was active. This struct owns the strings of `span`. */
struct held_span {
    char id[ID_SIZE];
    bool ended;
    struct review_span span;
};

struct gathered {
    struct cli *cli;
    int64_t from_ms, now_ms;
    struct lapse_eligibility *eligibilities;
    size_t n_eligibilities;
    struct lapse_role_list roles;
    struct held_span *spans;
    size_t n_spans, spans_capacity;
};

/* --- grants ------------------------------------------------------------------------------------------------------- */

static void span_free(struct held_span *held)
{
    free((void *)held->span.subject);
    free((void *)held->span.resource);
    free((void *)held->span.ticket);
}

/* Adds a grant's active period. Skips grants that were never active. */
static void add_span(void *arg, const struct lapse_grant *grant)
{
    struct gathered *all = arg;
    if (grant->activated_ms == 0)
        return;
    ARRAY_GROW(all->spans, all->n_spans, all->spans_capacity);
    struct held_span *held = &all->spans[all->n_spans++];
    snprintf(held->id, sizeof held->id, "%s", grant->id);
    held->ended = grant->ended_ms > 0;
    held->span = (struct review_span){.subject = mem_strdup(grant->subject),
                                      .resource = mem_strdup(grant->resource),
                                      .ticket = mem_strdup(grant->ticket),
                                      .begin_ms = grant->activated_ms,
                                      .end_ms = held->ended ? grant->ended_ms : all->now_ms,
                                      .length_ms = grant->deadline_ms - grant->activated_ms};
}

static int compare_held(const void *x, const void *y)
{
    const struct held_span *a = x, *b = y;
    int order = strcmp(a->id, b->id);
    return order != 0 ? order : (int)b->ended - (int)a->ended;
}

/* Removes duplicates. A grant that ended between the two queries appears twice, and the ended copy is kept. */
static void drop_duplicates(struct gathered *all)
{
    size_t n = 0;
    if (all->n_spans > 0)
        qsort(all->spans, all->n_spans, sizeof all->spans[0], compare_held);
    for (size_t i = 0; i < all->n_spans; i++) {
        if (n > 0 && strcmp(all->spans[n - 1].id, all->spans[i].id) == 0)
            span_free(&all->spans[i]);
        else
            all->spans[n++] = all->spans[i];
    }
    all->n_spans = n;
}

static lapse_result gather_ended(struct gathered *all, struct lapse_error *error)
{
    static const enum lapse_event_type ends[] = {LAPSE_EVENT_EXPIRED, LAPSE_EVENT_REVOKED, LAPSE_EVENT_COMPLETED,
                                                 LAPSE_EVENT_EXHAUSTED};
    char token[1024] = "";
    do {
        struct lapse_audit_query_args args = {
            .filter = {.types = ends, .n_types = 4, .from_ms = all->from_ms}, .page_size = 1000, .page_token = token};
        struct lapse_audit_page page;
        lapse_result result = lapse_audit_query(all->cli->client, &args, all->cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_records && lapse_is_ok(result); i++) {
            struct lapse_event event;
            result = codec_decode(&schema_event, slice_of(page.records[i].event.data, page.records[i].event.len),
                                  &event, error);
            if (lapse_is_ok(result)) {
                add_span(all, &event.grant);
                codec_release(&schema_event, &event);
            }
        }
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_audit_page_free(&page);
        if (!lapse_is_ok(result))
            return result;
    } while (*token != '\0');
    return lapse_ok();
}

/* --- Eligibility and roles ---------------------------------------------------------------------------------------- */

/* Reads all eligibility, and sets `now_ms` to the cluster time. */
static lapse_result gather_eligibilities(struct gathered *all, struct lapse_error *error)
{
    char token[1024] = "";
    do {
        struct lapse_list_objects_args args = {.page_size = 1000, .page_token = token};
        struct lapse_eligibility_list page;
        lapse_result result = lapse_list_eligibilities(all->cli->client, &args, all->cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        all->now_ms = page.time_ms;
        all->eligibilities = mem_realloc(all->eligibilities, (all->n_eligibilities + page.n_eligibilities + 1) *
                                                                 sizeof all->eligibilities[0]);
        for (size_t i = 0; i < page.n_eligibilities; i++)
            codec_copy(&schema_eligibility, &page.eligibilities[i], &all->eligibilities[all->n_eligibilities++]);
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_eligibility_list_free(&page);
    } while (*token != '\0');
    return lapse_ok();
}

static lapse_result gather_findings(struct gathered *all, struct lapse_error *error)
{
    static const enum lapse_grant_state states[] = {LAPSE_STATE_ACTIVE};
    static const struct lapse_filter active = {.states = states, .n_states = 1};
    struct cli *cli = all->cli;
    struct lapse_list_roles_args roles = {0};
    lapse_result result = gather_eligibilities(all, error);
    all->from_ms = all->now_ms - cli_number(cli, "since");
    if (lapse_is_ok(result))
        result = lapse_list_roles(cli->client, &roles, cli->timeout_ms, &all->roles, error);
    if (lapse_is_ok(result))
        result = record_source_grants(cli->client, cli->timeout_ms, &active, add_span, all, NULL, error);
    if (lapse_is_ok(result))
        result = gather_ended(all, error);
    if (lapse_is_ok(result))
        drop_duplicates(all);
    return result;
}

/* --- the report --------------------------------------------------------------------------------------------------- */

static void analyze_gathered(const struct gathered *all, struct review_result *review)
{
    const struct cli *cli = all->cli;
    const struct review_limits limits = {.dormant_ms = cli_number(cli, "dormant"),
                                         .expires_ms = cli_number(cli, "expires-within"),
                                         .long_ms = cli_number(cli, "longer-than"),
                                         .gap_ms = cli_number(cli, "renewal-gap"),
                                         .in_a_row = (uint32_t)cli_number(cli, "min-renewals"),
                                         .standing_share = (uint32_t)cli_number(cli, "standing-percent")};
    struct review_span *spans = mem_alloc((all->n_spans + 1) * sizeof *spans);
    for (size_t i = 0; i < all->n_spans; i++)
        spans[i] = all->spans[i].span;
    const struct review_input input = {.from_ms = all->from_ms,
                                       .now_ms = all->now_ms,
                                       .eligibilities = all->eligibilities,
                                       .n_eligibilities = all->n_eligibilities,
                                       .roles = all->roles.bindings,
                                       .n_roles = all->roles.n_bindings,
                                       .spans = spans,
                                       .n_spans = all->n_spans};
    review_analyze(&input, &limits, review);
    free(spans);
}

/* Prints the findings about unused access, with which a review starts. */
static lapse_result print_unused(struct cli *cli, int64_t from_ms, struct output_table *table,
                                 struct lapse_error *error)
{
    struct unused *unused = unused_new();
    lapse_result result = use_source_all(cli->client, cli->timeout_ms, cli_number(cli, "since"), unused, error);
    json_t *findings = lapse_is_ok(result) ? unused_findings(unused, from_ms, INT64_MAX) : NULL, *row;
    size_t i;
    json_array_foreach (findings, i, row) {
        if (cli_output(cli) == CLI_JSON)
            output_json_line(cli->out, json_incref(row));
        else
            output_table_strings(table, audit_text(row, "finding"), audit_text(row, "who"), audit_text(row, "what"),
                                 audit_text(row, "detail"), audit_text(row, "eligibility"), NULL);
    }
    json_decref(findings);
    unused_free(unused);
    return result;
}

static void print_findings(struct cli *cli, const struct review_result *review, struct output_table *table)
{
    for (size_t i = 0; i < review->n; i++) {
        const struct review_finding *finding = &review->findings[i];
        if (cli_output(cli) == CLI_JSON)
            output_json_line(cli->out,
                             json_pack("{s:s, s:o*, s:o*, s:o*, s:I, s:o*}", "finding", review_kind_name(finding->kind),
                                       "eligibility", json_string(finding->name), "who",
                                       json_string(finding->principal), "what", json_string(finding->what), "number",
                                       (json_int_t)finding->number, "detail", json_string(finding->detail)));
        else
            output_table_strings(table, review_kind_name(finding->kind), finding->principal, finding->what,
                                 finding->detail, finding->name, NULL);
    }
    if (cli_output(cli) != CLI_JSON)
        output_table_print(table, cli->out, "Nothing found.");
}

static int cmd_review(struct cli *cli)
{
    static const char *const titles[] = {"FINDING", "PRINCIPAL", "ACCESS", "DETAILS", "ELIGIBILITY"};
    struct gathered all = {.cli = cli};
    struct lapse_error error;
    struct review_result review;
    if (cli_output(cli) == CLI_ID)
        return cli_usage_error(cli, "findings have no ids; use --output table or json");
    if (cli_number(cli, "standing-percent") > 100)
        return cli_usage_error(cli, "--standing-percent must be at most 100");
    if (cli_number(cli, "min-renewals") < 2)
        return cli_usage_error(cli, "--min-renewals must be at least 2");
    lapse_result result = gather_findings(&all, &error);
    struct output_table *table = output_table_new(5, titles);
    if (lapse_is_ok(result))
        result = print_unused(cli, all.from_ms, table, &error);
    if (lapse_is_ok(result)) {
        analyze_gathered(&all, &review);
        print_findings(cli, &review, table);
        review_free(&review);
    }
    output_table_free(table);
    for (size_t i = 0; i < all.n_eligibilities; i++)
        codec_release(&schema_eligibility, &all.eligibilities[i]);
    for (size_t i = 0; i < all.n_spans; i++)
        span_free(&all.spans[i]);
    free(all.eligibilities);
    free(all.spans);
    lapse_role_list_free(&all.roles);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag review_flags[] = {
    {
        .name = "since",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "30d",
        .help = "the period to analyse, counted back from now",
    },
    {
        .name = "dormant",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "30d",
        .help = "report eligibility as dormant if it was unused for this duration",
    },
    {
        .name = "expires-within",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "14d",
        .help = "list eligibility that expires within this time",
    },
    {
        .name = "longer-than",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "12h",
        .help = "list grants longer than this",
    },
    {
        .name = "renewal-gap",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "10m",
        .help = "count a grant as a renewal if it begins within this time after an earlier grant for the same access "
                "ends",
    },
    {
        .name = "min-renewals",
        .value = "N",
        .kind = CLI_NUMBER,
        .fallback = "3",
        .help = "list access that was renewed at least this many times in a row",
    },
    {
        .name = "standing-percent",
        .value = "PERCENT",
        .kind = CLI_NUMBER,
        .fallback = "50",
        .help = "report access that was held for more than this share of the period as effectively permanent",
    },
    END,
};
EXAMPLES(review_examples) = {
    {.what = "review the last 90 days before a recertification", .text = "lapse review --since 90d", .as = OPERATOR},
    {.what = "print one finding per line, as JSON", .text = "lapse review --output json", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_review = {
    .name = "review",
    .operands = "",
    .summary = "list unused or excessive access, to prepare a recertification",
    .details = "The list starts with unused access: grants that were never used at any enforcement point, and "
               "eligibility that was never requested or whose grants were never used. Next is eligibility that is "
               "dormant or expires soon. The remaining findings are broad or long grants, grants without a ticket, "
               "grants that were renewed back to back, access that is effectively permanent, and roles that are bound "
               "to wide prefixes. The findings are based on the cluster's current state and the audit log. If an "
               "enforcement point may have admitted a use without a record, the finding names that point, and states "
               "when the result is final if its report is still due. Requires "
               "the operator or auditor role.",
    .flags = review_flags,
    .examples = review_examples,
    .run = cmd_review,
    .remote = true,
};
