#include "client/cli/denial_source.h"

#include <inttypes.h>
#include <uv.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/audit/records/record_source.h"
#include "client/audit/reports/denial_gaps.h"
#include "client/audit/reports/denial_rows.h"
#include "client/cli/lists.h"
#include "client/cli/node_queries.h"

#define POLL_MS 200
/* How much longer than a lease to wait for a report. A point reports at most once a second. */
#define REPORT_DELAY_MS 1000

struct source {
    struct cli *cli;
    struct node_queries *nodes;
    struct lapse_list_denials_args args; /* Its `until_ms` is 0 if the period ends now. */
    int64_t until_ms;
    struct denial_gaps *points;
    json_t *gaps, *rows;
};

static void on_response(void *query, const struct lapse_denial_list *response, const struct lapse_error *error)
{
    node_query_complete(query, response, response == NULL ? 0 : response->node_id, error);
}

static lapse_result start_query(struct node_query *query, const void *args, uint32_t timeout_ms,
                                struct lapse_error *error)
{
    return lapse_list_denials_async(query->client, args, timeout_ms, on_response, query, NULL, error);
}

/* Appends a gap of the whole cluster that lasts from the start of the period to `until_ms`. */
static void add_cluster_gap(struct source *source, const char *cause, int64_t until_ms, const char *words)
{
    if (until_ms > source->args.since_ms)
        json_array_append_new(
            source->gaps, denial_gap_new("", cause, source->args.since_ms, min_i64(until_ms, source->until_ms), words));
}

/* --- The points of the period ------------------------------------------------------------------------------------- */

static lapse_result add_listed_point(void *points, const void *point, int64_t now_ms, struct lapse_error *error)
{
    (void)now_ms, (void)error;
    denial_gaps_add_point(points, point, 0);
    return lapse_ok();
}

static void add_record(void *arg, const struct lapse_audit_record *record)
{
    struct source *source = arg;
    struct lapse_event event;
    if (!lapse_is_ok(codec_decode(&schema_event, slice_of(record->event.data, record->event.len), &event, NULL)))
        return;
    if (event.type == LAPSE_EVENT_POINT_ENDED)
        denial_gaps_add_point(source->points, &event.point, event.time_ms);
    else
        add_cluster_gap(source, "RESTORED", event.time_ms,
                        "the cluster was restored from a backup, which has no denials");
    codec_release(&schema_event, &event);
}

/* Notes a period that starts before the oldest stored denial or audit record. A younger cluster has deleted nothing. */
static void check_retention(struct source *source, const struct record_range *range)
{
    int64_t retained_ms = range->first > 1 ? range->first_ms : 0;
    for (size_t i = 0; i < source->nodes->n_answered; i++) {
        const struct lapse_denial_list *response = source->nodes->answered[i]->response;
        if (response->retained_since_ms > range->first_ms)
            retained_ms = max_i64(retained_ms, response->retained_since_ms);
    }
    add_cluster_gap(source, "NOT_RETAINED", retained_ms, "the nodes no longer have the records of this time");
}

/* Reads the registered points first, so that one that ends meanwhile is in the list or in the audit log. */
static lapse_result read_points(struct source *source, struct lapse_error *error)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_POINT_ENDED, LAPSE_EVENT_EPOCH_STARTED};
    static const struct lapse_audit_callbacks callbacks = {.on_record = add_record};
    struct cli *cli = source->cli;
    struct record_source records;
    const struct lapse_list_points_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    lapse_result result = cli_list_each(cli, &cli_points, &args, add_listed_point, source->points, error);
    if (lapse_is_ok(result))
        result = record_source_open(cli->client, cli->timeout_ms, &records, error);
    if (!lapse_is_ok(result))
        return result;
    const int64_t from_ms = source->args.since_ms > records.range.first_ms ? source->args.since_ms : 0;
    const struct lapse_audit_tail_args wanted = {
        {.types = types, .n_types = ARRAY_LEN(types), .from_ms = from_ms}, records.range.first, records.range.last};
    check_retention(source, &records.range);
    result = record_source_read(cli->client, cli->timeout_ms, &wanted, &callbacks, source, error);
    record_source_close(&records);
    return result;
}

/* --- The nodes' tables -------------------------------------------------------------------------------------------- */

/* A denial without a resource belongs to the selection if its point guards the selected resource. */
static void add_page(struct source *source, const struct lapse_denial_list *page)
{
    for (size_t i = 0; i < page->n_progress; i++)
        denial_gaps_add_progress(source->points, &page->progress[i]);
    for (size_t i = 0; i < page->n_denials; i++) {
        const struct lapse_refusal *refusal = &page->denials[i];
        if (*source->args.resource == '\0' || *refusal->resource != '\0' || *refusal->point == '\0' ||
            denial_gaps_has_point(source->points, refusal->point))
            denial_rows_add(source->rows, refusal);
    }
}

static lapse_result read_nodes(struct source *source, bool is_progress, struct lapse_error *error)
{
    char token[sizeof source->cli->page_token] = "";
    struct lapse_list_denials_args args = source->args;
    struct lapse_denial_list page;
    args.progress = is_progress;
    args.page_token = token;
    for (size_t i = 0; i < source->nodes->n_answered; i += *token == '\0') {
        const lapse_result result =
            lapse_list_denials(source->nodes->answered[i]->client, &args, source->cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        add_page(source, &page);
        (void)snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_denial_list_free(&page);
    }
    return lapse_ok();
}

/* Names the nodes that have not responded. That matters only if a point has a gap, because the others have sent all of
 * their reports to other nodes. */
static void add_missing_nodes(struct source *source)
{
    char words[160];
    for (size_t i = 0; i < source->nodes->status.n_nodes; i++) {
        const struct lapse_node_status *node = &source->nodes->status.nodes[i];
        const char *cause = node_queries_explain_absence(source->nodes, node);
        if (cause == NULL)
            continue;
        (void)snprintf(words, sizeof words, "the denials that node %" PRIu64 " stores are missing: %s", node->id,
                       cause);
        add_cluster_gap(source, "NODE_UNAVAILABLE", source->until_ms, words);
    }
}

/* Reads the progress until no connected point owes a report, and appends the gaps that remain. */
static lapse_result read_progress(struct source *source, struct lapse_error *error)
{
    const int64_t began_ms = clock_boot_ms();
    json_t *gaps = json_array();
    lapse_result result;
    while (lapse_is_ok(result = read_nodes(source, true, error))) {
        const uint32_t lease_ms = denial_gaps_list(source->points, gaps);
        if (lease_ms == 0 || clock_boot_ms() - began_ms >= min_u32(lease_ms + REPORT_DELAY_MS, source->cli->timeout_ms))
            break;
        (void)json_array_clear(gaps);
        uv_sleep(POLL_MS);
    }
    if (json_array_size(gaps) > 0)
        add_missing_nodes(source);
    (void)json_array_extend(source->gaps, gaps);
    json_decref(gaps);
    return result;
}

/* --- The document ------------------------------------------------------------------------------------------------- */

static lapse_result read_document(struct source *source, json_t **document, struct lapse_error *error)
{
    if (source->args.since_ms >= source->until_ms)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the period is empty: --since must be in the past, and before --until");
    lapse_result result = read_points(source, error);
    if (lapse_is_ok(result))
        result = read_progress(source, error);
    if (lapse_is_ok(result))
        result = read_nodes(source, false, error);
    if (!lapse_is_ok(result))
        return result;
    json_t *rows = denial_rows_list(source->rows, source->args.since_ms, source->args.until_ms, source->gaps);
    *document = json_pack("{s:b, s:s, s:I, s:I, s:O, s:o}", "complete", json_array_size(source->gaps) == 0, "resource",
                          source->args.resource, "since_ms", (json_int_t)source->args.since_ms, "until_ms",
                          (json_int_t)source->until_ms, "gaps", source->gaps, "denials", rows);
    return result;
}

static int64_t resolve_time(int64_t time_ms, int64_t now_ms)
{
    return time_ms > 0 ? min_i64(time_ms, now_ms) : max_i64(now_ms + time_ms, 1);
}

lapse_result denial_source_read(struct cli *cli, const struct denial_selection *selection, json_t **document,
                                struct lapse_error *error)
{
    const struct lapse_list_denials_args first = {.resource = selection->resource, .page_size = 1, .progress = true};
    const struct node_call call = {start_query, &first, &schema_denial_list, sizeof(struct lapse_denial_list)};
    struct source source = {.cli = cli, .args = {.resource = selection->resource, .page_size = LIMIT_PAGE}};
    lapse_result result = node_queries_run(cli, &call, &source.nodes, error);
    if (!lapse_is_ok(result))
        return result;
    const int64_t now_ms = source.nodes->status.time_ms;
    source.until_ms = resolve_time(selection->until_ms, now_ms);
    source.args.since_ms = resolve_time(selection->since_ms, now_ms);
    source.args.until_ms = source.until_ms == now_ms ? 0 : source.until_ms;
    source.points = denial_gaps_new(selection->resource, source.args.since_ms, source.until_ms);
    source.gaps = json_array();
    source.rows = denial_rows_new();
    result = read_document(&source, document, error);
    json_decref(source.rows);
    json_decref(source.gaps);
    denial_gaps_free(source.points);
    node_queries_free(source.nodes);
    return result;
}
