/* lapse audit who: lists all subjects that had access to a resource in a period.
 *
 * From the cluster, it reads the ACTIVATED records of all grants in the period, and then their other records. From
 * exports and archives, and with --keys, it reads and verifies all records. */
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/known_name.h"
#include "client/cli/output.h"
#include "client/cli/flags.h"
#include "client/audit/records/record_source.h"
#include "client/audit/reports/who.h"
#include "client/lib/api.h"
#include "proto/grant/grant.h"

/* A node scans this many records in the time that it needs to look up the records of one grant. */
#define RECORDS_PER_GRANT 2000u

struct access_query {
    struct cli *cli;
    struct cli_period period;
    struct who *who;
    struct record_range records;
    /* Only one of these two sources is used, and `records` borrows from it. */
    struct audit_proof proof;
    struct record_source unverified_source;
    uint64_t malformed; /* Revision of an invalid record; 0: none. */
    /* Matches grants for the resource, for a subtree that contains it, or for a part of it. */
    struct lapse_audit_filter covering;
};

/* --- Output ------------------------------------------------------------------------------------------------------- */

static void print_grants(FILE *out, const json_t *document)
{
    size_t i;
    json_t *access;
    json_array_foreach (audit_member(document, "access"), i, access) {
        output_escaped(out, "%s\n", audit_text(access, "grant.id"));
    }
}

static int print_result(const struct access_query *access_query)
{
    struct cli *cli = access_query->cli;
    const bool only_ids = cli_output(cli) == CLI_ID;
    json_t *document = who_document(access_query->who, &access_query->records, (int64_t)time(NULL) * 1000);
    int code = json_array_size(audit_member(document, "missing")) > 0   ? CLI_UNPROVEN
               : json_array_size(audit_member(document, "access")) == 0 ? CLI_NO_MATCH
                                                                        : CLI_OK;
    if (only_ids && strcmp(cli_text(cli, "format"), "json") != 0) {
        print_grants(cli->out, document);
        json_decref(document);
    } else {
        output_document(cli, document, who_layout);
    }
    if (code == CLI_NO_MATCH && !cli_given(cli, "export"))
        known_name_warn(cli, LAPSE_LOCK_RESOURCE, cli->operands[0]);
    return code;
}

/* --- From the cluster --------------------------------------------------------------------------------------------- */

static void add_record(void *arg, const struct lapse_audit_record *record)
{
    struct access_query *access_query = arg;
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    if (event == NULL)
        access_query->malformed = record->revision;
    else
        who_add(access_query->who, record, event);
    json_decref(event);
}

static const struct lapse_audit_callbacks callbacks = {add_record, NULL};
static const enum lapse_event_type beginnings[] = {LAPSE_EVENT_ACTIVATED};

/* Finds the grants that were activated in the period, and those that were active at its start. */
static lapse_result find_grants(struct access_query *access_query, struct lapse_error *error)
{
    struct lapse_audit_query_args args = {.page_size = LIMIT_PAGE, .in_force = true};
    struct lapse_audit_page page;
    char token[1024] = "";
    args.filter = access_query->covering;
    args.filter.types = beginnings;
    args.filter.n_types = 1;
    args.filter.from_ms = access_query->period.from_ms;
    args.filter.to_ms = access_query->period.to_ms == INT64_MAX ? 0 : access_query->period.to_ms;
    args.page_token = token;
    do {
        lapse_result result =
            lapse_audit_query(access_query->cli->client, &args, access_query->cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_records; i++)
            add_record(access_query, &page.records[i]);
        access_query->records.last = page.revision;
        access_query->records.until_ms = page.time_ms;
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_audit_page_free(&page);
    } while (*token != '\0');
    return lapse_ok();
}

static void add_live(void *arg, const struct lapse_grant *grant)
{
    struct access_query *access_query = arg;
    if (!resource_overlaps(slice_str(access_query->cli->operands[0]), slice_str(grant->resource)))
        return;
    json_t *event = json_pack("{s:s, s:o}", "type", "EVENT_ACTIVATED", "grant", message_json(&schema_grant, grant));
    who_add(access_query->who, NULL, event);
    json_decref(event);
}

static const enum lapse_event_type ends[] = {LAPSE_EVENT_EXPIRED, LAPSE_EVENT_REVOKED, LAPSE_EVENT_COMPLETED,
                                             LAPSE_EVENT_EXHAUSTED};

/* Reads the records that match `filter`, starting at revision `first`. */
static lapse_result read_types(struct access_query *access_query, const struct lapse_audit_filter *filter,
                               uint64_t first, struct lapse_error *error)
{
    const struct lapse_audit_tail_args wanted = {*filter, first, access_query->records.last};
    return record_source_read(access_query->cli->client, access_query->cli->timeout_ms, &wanted, &callbacks,
                              access_query, error);
}

/* Finds grants whose ACTIVATED records the nodes no longer have. It queries active grants first and ended grants
 * second, so that a grant that ends between the two queries is not missed. */
static lapse_result find_without_beginnings(struct access_query *access_query, struct lapse_error *error)
{
    static const enum lapse_grant_state active[] = {LAPSE_STATE_ACTIVE};
    const struct lapse_filter live = {.states = active, .n_states = 1};
    struct cli *cli = access_query->cli;
    struct lapse_audit_head newest;
    struct lapse_audit_filter filter = access_query->covering;
    lapse_result result =
        record_source_grants(cli->client, cli->timeout_ms, &live, add_live, access_query, NULL, error);
    if (!lapse_is_ok(result))
        return result;
    who_mark_live_complete(access_query->who);
    result = lapse_audit_head(cli->client, NULL, cli->timeout_ms, &newest, error);
    if (!lapse_is_ok(result))
        return result;
    access_query->records.last = newest.head.revision;
    access_query->records.until_ms = newest.head.time_ms;
    lapse_audit_head_free(&newest);
    filter.types = ends;
    filter.n_types = ARRAY_LEN(ends);
    /* Nodes reject a query for a period if they no longer have all its records. */
    if (access_query->period.from_ms > access_query->records.first_ms)
        filter.from_ms = access_query->period.from_ms;
    return read_types(access_query, &filter, access_query->records.first, error);
}

/* Reads all records of each grant, which a node looks up by grant ID. */
static lapse_result read_each(struct access_query *access_query, const json_t *ids, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    size_t i;
    json_t *id;
    json_array_foreach (ids, i, id) {
        const struct lapse_evidence_args args = {json_string_value(id)};
        if (lapse_is_ok(result))
            result = lapse_audit_evidence(access_query->cli->client, &args, access_query->cli->timeout_ms, &callbacks,
                                          access_query, error);
    }
    return result;
}

/* Reads the records of all grants in one scan. The grants' final events come first, because they name the barriers of
 * the receipts. */
static lapse_result read_between(struct access_query *access_query, uint64_t first, struct lapse_error *error)
{
    static const enum lapse_event_type others[] = {
        LAPSE_EVENT_SESSION_STARTED,   LAPSE_EVENT_SESSION_ENDED, LAPSE_EVENT_BULK_REVOCATION_COMPLETED,
        LAPSE_EVENT_BARRIER_COMPLETED, LAPSE_EVENT_RECEIPTS,      LAPSE_EVENT_USE_RECORDED};
    struct lapse_audit_filter filter = access_query->covering;
    filter.types = ends;
    filter.n_types = ARRAY_LEN(ends);
    lapse_result result = read_types(access_query, &filter, first, error);
    filter = (struct lapse_audit_filter){.types = others, .n_types = ARRAY_LEN(others)};
    return lapse_is_ok(result) ? read_types(access_query, &filter, first, error) : result;
}

/* Reads final events, sessions and receipts, either per grant or by a scan, whichever is cheaper. It also scans if a
 * grant has too many records for one call, or if its first records are no longer kept. */
static lapse_result read_timelines(struct access_query *access_query, struct lapse_error *error)
{
    json_t *ids = who_grants(access_query->who);
    uint64_t first = who_first(access_query->who) > access_query->records.first ? who_first(access_query->who)
                                                                                : access_query->records.first;
    uint64_t between = access_query->records.last - first;
    bool all = between < RECORDS_PER_GRANT * json_array_size(ids);
    lapse_result result = all ? lapse_ok() : read_each(access_query, ids, error);
    if (all || result.code == LAPSE_RESOURCE_EXHAUSTED || result.code == LAPSE_OUT_OF_RANGE)
        result = read_between(access_query, first, error);
    json_decref(ids);
    if (lapse_is_ok(result) && access_query->malformed != 0)
        result = lapse_fail(error, LAPSE_DATA_LOSS, "record %" PRIu64 " is not a valid event", access_query->malformed);
    return result;
}

static lapse_result query_cluster(struct access_query *access_query, struct lapse_error *error)
{
    lapse_result result = record_source_open(access_query->cli->client, access_query->cli->timeout_ms,
                                             &access_query->unverified_source, error);
    if (!lapse_is_ok(result))
        return result;
    access_query->records = access_query->unverified_source.range;
    if (access_query->period.to_ms > access_query->records.until_ms)
        access_query->period.to_ms = INT64_MAX;
    access_query->who =
        who_new(access_query->cli->operands[0], access_query->period.from_ms, access_query->period.to_ms);
    result = find_grants(access_query, error);
    if (result.code == LAPSE_OUT_OF_RANGE)
        result = find_without_beginnings(access_query, error);
    return lapse_is_ok(result) ? read_timelines(access_query, error) : result;
}

/* --- Reading every record, from files or with --keys -------------------------------------------------------------- */

static void add_verified(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct access_query *access_query = arg;
    record_range_add(&access_query->records, record, event);
    who_add(access_query->who, record, event);
}

static lapse_result query_all(struct access_query *access_query, struct lapse_error *error)
{
    const struct audit_verdict *verdict = &access_query->proof.verdict;
    const int64_t to_ms = access_query->period.to_ms;
    /* A grant's records are at most the maximum grant duration before or after the period. */
    const struct audit_span span = {access_query->period.from_ms - LIMIT_DURATION_MS_MAX,
                                    to_ms == INT64_MAX ? INT64_MAX : to_ms + LIMIT_DURATION_MS_MAX};
    struct audit_source source;
    access_query->who = who_new(access_query->cli->operands[0], access_query->period.from_ms, to_ms);
    lapse_result result = record_flags_parse(access_query->cli, &source, error);
    source.span = &span;
    if (lapse_is_ok(result))
        result = audit_source_read(&source, add_verified, access_query, &access_query->proof, error);
    record_flags_free(&source);
    access_query->records.cluster = verdict->cluster;
    access_query->records.proof = access_query->proof.text;
    /* If the last record was signed later than it was written, no newer record existed until the time of that
     * signature. */
    if (verdict->signed_to == verdict->last && verdict->signed_ms > access_query->records.until_ms)
        access_query->records.until_ms = verdict->signed_ms;
    return result;
}

static int cmd_audit_who(struct cli *cli)
{
    struct access_query access_query = {.cli = cli, .covering = {.resource = cli->operands[0], .covering = true}};
    struct lapse_error error;
    if (!lapse_is_ok(resource_validate(slice_str(cli->operands[0]), true, &error)))
        return cli_usage_error(cli, "%s", error.message);
    int code = cli_period_parse(cli, &access_query.period);
    if (code != CLI_OK)
        return code;
    lapse_result result =
        record_flags_given(cli) ? query_all(&access_query, &error) : query_cluster(&access_query, &error);
    code = lapse_is_ok(result) ? print_result(&access_query) : cli_fail_records(&error);
    record_source_close(&access_query.unverified_source);
    who_free(access_query.who);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

EXAMPLES(audit_who_examples) = {
    {
        .what = "list the users who have had access to a database since the start of the year",
        .text = "lapse audit who db/prod/orders --from 2026-01-01T00:00:00Z",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    {
        .what = "run the query on an export",
        .text = "lapse audit who 'db/prod/*' --export audit.jsonl --keys keys.json",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_who = {
    .name = "audit who",
    .operands = "RESOURCE",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "list the principals that had access to a resource during a period",
    .details = "The result includes grants for a subtree that contains the resource, and grants that started before "
               "the period or ended after it. It shows the reason, the approvers, the sessions and their activity, "
               "and when each enforcement point stopped the access. RESOURCE may itself be a subtree, such as "
               "db/prod/*. The result then includes every principal with access to any resource in it.\n\n"
               "Requires the operator or auditor role, except with --export, which reads only the file. Without "
               "--keys, the result relies on one node's records. With --keys, all records are read and verified.\n\n"
               "The exit code is 0 if any principal had access, and 6 if none had. It is 12 if records that could show "
               "more access are missing; the output identifies them.",
    .flags = period_report_flags,
    .examples = audit_who_examples,
    .run = cmd_audit_who,
    .remote = true,
    .offline = "export",
    .reads = true,
};
