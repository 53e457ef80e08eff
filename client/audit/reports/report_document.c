/* Builds the report's JSON document from the collected counts. */
#include <stdlib.h>
#include <string.h>

#include "base/arrays.h"
#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_match.h"
#include "client/audit/reports/report_internal.h"
#include "client/lib/text/message_json.h"

#define BUCKETS_MAX 48

/* --- Distributions ------------------------------------------------------------------------------------------------ */

struct bound {
    int64_t below_ms;
    const char *label;
};

static const struct bound duration_bounds[] = {
    {300000, "< 5 min"},      {900000, "< 15 min"},      {3600000, "< 1 h"},        {4 * 3600000LL, "< 4 h"},
    {8 * 3600000LL, "< 8 h"}, {24 * 3600000LL, "< 1 d"}, {7 * 86400000LL, "< 7 d"}, {INT64_MAX, "7 d and more"}};
static const struct bound latency_bounds[] = {{10, "< 10 ms"},   {25, "< 25 ms"},   {50, "< 50 ms"},
                                              {100, "< 100 ms"}, {250, "< 250 ms"}, {1000, "< 1 s"},
                                              {3000, "< 3 s"},   {10000, "< 10 s"}, {INT64_MAX, "10 s and more"}};

static json_t *histogram_json(const struct numbers *numbers, const struct bound *bounds, size_t n)
{
    json_t *array = json_array();
    size_t at = 0;
    for (size_t i = 0; i < n; i++) {
        json_int_t count = 0;
        for (; at < numbers->n && numbers->values[at] < bounds[i].below_ms; at++)
            count++;
        json_array_append_new(array, json_pack("{s:s, s:I}", "label", bounds[i].label, "count", count));
    }
    return array;
}

/* Sorts `numbers` in place, and returns their percentiles and histogram. */
static json_t *numbers_json(struct numbers *numbers, const struct bound *bounds, size_t n)
{
    if (numbers->n > 0)
        qsort(numbers->values, numbers->n, sizeof *numbers->values, compare_i64);
    return json_pack("{s:I, s:I, s:I, s:I, s:I, s:o}", "count", (json_int_t)numbers->n, "p50_ms",
                     (json_int_t)report_percentile(numbers->values, numbers->n, 50), "p90_ms",
                     (json_int_t)report_percentile(numbers->values, numbers->n, 90), "p99_ms",
                     (json_int_t)report_percentile(numbers->values, numbers->n, 99), "max_ms",
                     (json_int_t)report_percentile(numbers->values, numbers->n, 100), "histogram",
                     histogram_json(numbers, bounds, n));
}

/* Counts activations and revocations per interval. It uses the shortest interval that needs at most BUCKETS_MAX
 * rows. */
static json_t *activity_json(const struct grant_counts *counts, int64_t from_ms, int64_t to_ms)
{
    static const int64_t steps[] = {60000,      600000,         3600000,         6 * 3600000LL,
                                    86400000LL, 7 * 86400000LL, 30 * 86400000LL, 365 * 86400000LL};
    size_t i = 0;
    json_t *array = json_array();
    if (from_ms == 0) /* No record has a time yet. */
        return array;
    while (i + 1 < ARRAY_LEN(steps) && (to_ms - from_ms) / steps[i] >= BUCKETS_MAX)
        i++;
    for (int64_t at = from_ms - from_ms % steps[i]; at < to_ms && json_array_size(array) <= BUCKETS_MAX;
         at += steps[i]) {
        json_int_t began = 0, revoked = 0;
        for (size_t j = 0; j < counts->began.n; j++)
            began += counts->began.values[j] >= at && counts->began.values[j] < at + steps[i];
        for (size_t j = 0; j < counts->revoked.n; j++)
            revoked += counts->revoked.values[j] >= at && counts->revoked.values[j] < at + steps[i];
        json_array_append_new(array, json_pack("{s:I, s:I, s:I, s:I}", "from_ms", (json_int_t)at, "step_ms",
                                               (json_int_t)steps[i], "activated", began, "revoked", revoked));
    }
    return array;
}

/* --- Rows --------------------------------------------------------------------------------------------------------- */

struct row {
    const char *key;
    json_t *counts;
    int64_t rank;
};

static int compare_rows(const void *a, const void *b)
{
    const struct row *x = a, *y = b;
    return x->rank != y->rank ? (x->rank < y->rank) - (x->rank > y->rank) : strcmp(x->key, y->key);
}

/* Converts a table of counters to an array, in descending order of the counter `by`. */
static json_t *rows_json(json_t *table, const char *by)
{
    size_t n = json_object_size(table), at = 0;
    struct row *rows = mem_calloc(n + 1, sizeof *rows);
    json_t *array = json_array(), *counts;
    const char *key;
    json_object_foreach (table, key, counts)
        rows[at++] = (struct row){key, counts, audit_number(counts, by)};
    qsort(rows, n, sizeof *rows, compare_rows);
    for (size_t i = 0; i < n && i < REPORT_LIST; i++) {
        json_t *row = json_pack("{s:s}", "name", rows[i].key);
        json_object_update(row, rows[i].counts);
        json_array_append_new(array, row);
    }
    free(rows);
    return array;
}

/* --- Standing access ---------------------------------------------------------------------------------------------- */

static bool is_prefix(const char *member)
{
    size_t len = strlen(member);
    return len > 0 && member[len - 1] == '*';
}

static json_t *roles_json(const struct report *report)
{
    json_t *array = json_array(), *roles;
    const char *member;
    json_object_foreach (report->roles, member, roles) {
        json_t *row = json_deep_copy(roles);
        json_object_set_new(row, "wide", json_boolean(is_prefix(member)));
        json_array_append_new(array, row);
    }
    return array;
}

static json_t *eligibility_json(const struct report *report)
{
    json_t *array = json_array(), *eligibility, *resource;
    const char *name;
    size_t i;
    json_object_foreach (report->eligibility, name, eligibility) {
        json_t *row = json_deep_copy(eligibility);
        bool is_wide = is_prefix(audit_text(eligibility, "member"));
        json_array_foreach (audit_member(eligibility, "resources"), i, resource) {
            is_wide = is_wide || audit_resource_is_wide(json_string_value(resource));
        }
        json_object_set_new(row, "wide", json_boolean(is_wide));
        json_array_append_new(array, row);
    }
    return array;
}

/* Lists the grants that are active at the end of the period and are longer than a working day or cover a top-level
 * subtree. Adds the number of all active grants to `*live`. */
static json_t *long_grants_json(const struct grant_counts *counts, int64_t end_ms, json_int_t *live)
{
    json_t *array = json_array();
    for (size_t i = 0; i < counts->n; i++) {
        const struct grant_history *grant = counts->histories[i];
        bool is_live = grant->activated_ms != 0 && grant->activated_ms < end_ms && report_end_of(grant) > end_ms;
        *live += is_live;
        if (is_live && json_array_size(array) < REPORT_LIST &&
            (grant->deadline_ms - grant->activated_ms > REPORT_LONG_MS || audit_resource_is_wide(grant->resource)))
            json_array_append_new(array,
                                  json_pack("{s:s, s:s, s:s, s:I, s:I}", "grant", grant->id, "subject", grant->subject,
                                            "resource", grant->resource, "started_ms", (json_int_t)grant->activated_ms,
                                            "deadline_ms", (json_int_t)grant->deadline_ms));
    }
    return array;
}

static json_t *renewals_json(const struct grant_counts *counts)
{
    json_t *array = json_array(), *renewal;
    const char *key;
    json_object_foreach (counts->renewals, key, renewal) {
        if (audit_number(renewal, "longest") >= REPORT_RENEWALS && json_array_size(array) < REPORT_LIST)
            json_array_append_new(
                array, json_pack("{s:s, s:I}", "access", key, "grants", (json_int_t)audit_number(renewal, "longest")));
    }
    return array;
}

static json_t *standing_json(const struct report *report, const struct grant_counts *counts, int64_t end_ms)
{
    json_int_t live = 0;
    json_t *grants = long_grants_json(counts, end_ms, &live);
    return json_pack("{s:o, s:o, s:I, s:o, s:o}", "roles", roles_json(report), "eligibility", eligibility_json(report),
                     "live_grants", live, "long_grants", grants, "renewed", renewals_json(counts));
}

/* --- The document ------------------------------------------------------------------------------------------------- */

static json_t *values_of(const json_t *table)
{
    json_t *array = json_array(), *value;
    const char *key;
    json_object_foreach ((json_t *)(uintptr_t)table, key, value)
        if (json_array_size(array) < REPORT_LIST)
            json_array_append(array, value);
    return array;
}

static json_t *period_json(const struct record_range *records, int64_t from_ms, int64_t to_ms, int64_t generated_ms)
{
    return json_pack("{s:s, s:I, s:I, s:I, s:I, s:o, s:o, s:b, s:s}", "cluster", records->cluster, "from_ms",
                     (json_int_t)from_ms, "to_ms", (json_int_t)to_ms, "generated_ms", (json_int_t)generated_ms,
                     "records", (json_int_t)(records->last == 0 ? 0 : records->last + 1 - records->first),
                     "first_revision", revision_json(records->first), "last_revision", revision_json(records->last),
                     "from_start", records->first == 1, "proof", records->proof);
}

/* Counts the sessions whose grant has no record. The count is meaningful only if the records start at revision 1. */
static void count_ownerless(const struct report *report, json_t *counts, json_t *session_findings)
{
    const char *grant;
    json_t *events, *event;
    size_t i;
    json_object_foreach (report->ownerless, grant, events) {
        json_array_foreach (events, i, event) {
            if (audit_equals(event, "type", "EVENT_SESSION_STARTED") &&
                report_in_period(report, audit_number(event, "time_ms")))
                report_add_session_finding(counts, session_findings, event, "without_grant", 0);
        }
    }
}

static json_t *unused_json(struct report *report, int64_t from_ms, int64_t to_ms)
{
    json_t *findings = unused_findings(report->unused, from_ms, to_ms);
    const json_int_t count = (json_int_t)json_array_size(findings);
    for (json_int_t n = count; n > REPORT_LIST; n--)
        json_array_remove(findings, (size_t)n - 1);
    return json_pack("{s:I, s:o}", "count", count, "findings", findings);
}

json_t *report_document(struct report *report, const struct record_range *records, int64_t generated_ms)
{
    int64_t from_ms = report->from_ms > records->first_ms ? report->from_ms : records->first_ms;
    int64_t to_ms = report->to_ms == INT64_MAX ? records->until_ms + 1 : report->to_ms;
    json_t *all = json_deep_copy(report->counts), *session_findings = json_copy(report->session_findings);
    struct grant_counts *counts = grant_counts_new(report, records, all);
    if (records->first == 1)
        count_ownerless(report, all, session_findings);
    json_t *document = json_pack(
        "{s:o, s:o, s:o, s:o, s:{s:I, s:O}, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:O, s:O, s:o}",
        "report", period_json(records, from_ms, to_ms, generated_ms), "probe_targets",
        report_probe_targets_json(report, from_ms, to_ms), "probes", report_probes_json(counts->probes), "counts", all,
        "active", "count", counts->n_in_force, "grants", counts->in_force, "by_rule",
        rows_json(counts->by_rule, "active"), "by_resource", rows_json(counts->by_resource, "active"), "durations",
        numbers_json(&counts->durations, duration_bounds, ARRAY_LEN(duration_bounds)), "evidence",
        report_evidence(report, counts, records->first), "revocation_to_last_point",
        numbers_json(&report->barriers, latency_bounds, ARRAY_LEN(latency_bounds)), "revocation_to_each_point",
        numbers_json(&report->receipts, latency_bounds, ARRAY_LEN(latency_bounds)), "activity",
        activity_json(counts, from_ms, to_ms), "session_findings", session_findings, "standing",
        standing_json(report, counts, to_ms), "locks", values_of(report->locks), "reviews_open",
        values_of(report->reviews), "misused", report->misused, "offboarded", report->offboarded, "not_ended_at",
        values_of(report->not_ended));
    CHECK(document != NULL);
    json_object_set_new(document, "exposures",
                        json_pack("{s:I, s:o, s:O}", "count", (json_int_t)json_object_size(report->exposures), "open",
                                  values_of(report->exposures), "attestations", report->attestations));
    json_object_set_new(document, "unused", unused_json(report, from_ms, to_ms));
    json_object_set_new(document, "database_scans", report_standing_json(report, from_ms, to_ms));
    grant_counts_free(counts);
    return document;
}
