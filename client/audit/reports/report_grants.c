/* Counts the grants of a period by their last state, and finds missing evidence for the grants that have ended. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/audit/reports/report_internal.h"

static bool in_period(const struct grant_counts *counts, int64_t time_ms)
{
    return time_ms != 0 && time_ms >= counts->from_ms && time_ms < counts->to_ms;
}

/* --- Rows --------------------------------------------------------------------------------------------------------- */

json_t *report_row_of(json_t *rows, const char *key)
{
    json_t *row = json_object_get(rows, key);
    if (row == NULL) {
        row = json_object();
        json_object_set_new(rows, key, row);
    }
    return row;
}

/* A grant, and the report's table rows that count it. The rows are looked up when they are first needed. */
struct counted {
    const struct grant_history *grant;
    json_t *rule, *resource;
};

static void count_in_rows(struct grant_counts *counts, struct counted *counted, const char *name)
{
    if (counted->rule == NULL) {
        counted->rule = report_row_of(counts->by_rule, counted->grant->rule);
        counted->resource = report_row_of(counts->by_resource, counted->grant->resource);
    }
    report_increment(counted->rule, name);
    report_increment(counted->resource, name);
}

/* --- One grant ---------------------------------------------------------------------------------------------------- */

static void count_request(struct grant_counts *counts, struct counted *counted)
{
    const struct grant_history *grant = counted->grant;
    const struct {
        bool is;
        const char *name;
    } marks[] = {{true, "requested"},
                 {grant->automatic, "automatic"},
                 {grant->needs_manual_approval, "manual_approval"},
                 {grant->break_glass, "break_glass"},
                 {!grant->has_ticket, "without_ticket"}};
    if (!in_period(counts, grant->requested_ms))
        return;
    for (size_t i = 0; i < ARRAY_LEN(marks); i++)
        if (marks[i].is)
            report_increment(counts->counts, marks[i].name);
    count_in_rows(counts, counted, "requested");
}

static void set_number(json_t *object, const char *name, int64_t value)
{
    json_t *number = json_object_get(object, name);
    if (number == NULL)
        json_object_set_new(object, name, json_integer(value));
    else
        json_integer_set(number, value);
}

/* Counts consecutive grants for the same access as renewals. The grants must arrive in order of activation. */
static void count_renewal(struct grant_counts *counts, const struct grant_history *grant)
{
    char key[1200];
    snprintf(key, sizeof key, "%s %s", grant->subject, grant->resource);
    json_t *renewal = report_row_of(counts->renewals, key);
    int64_t ended_ms = audit_number(renewal, "ended_ms"), chain = audit_number(renewal, "chain");
    chain = ended_ms != 0 && grant->activated_ms - ended_ms <= REPORT_RENEWAL_GAP_MS ? chain + 1 : 1;
    set_number(renewal, "chain", chain);
    if (in_period(counts, grant->activated_ms) && chain > audit_number(renewal, "longest"))
        set_number(renewal, "longest", chain);
    if (grant->ended_ms > ended_ms)
        set_number(renewal, "ended_ms", grant->ended_ms);
}

static void count_beginning(struct grant_counts *counts, struct counted *counted)
{
    const struct grant_history *grant = counted->grant;
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        if (in_period(counts, grant->approvals_ms[i]))
            report_increment(counts->counts, "approvals");
    if (grant->activated_ms != 0)
        count_renewal(counts, grant);
    if (!in_period(counts, grant->activated_ms))
        return;
    report_increment(counts->counts, "activated");
    count_in_rows(counts, counted, "activated");
    numbers_add(&counts->began, grant->activated_ms);
}

static void count_end(struct grant_counts *counts, struct counted *counted)
{
    static const char *const names[] = {
        [LAPSE_STATE_EXPIRED] = "expired",     [LAPSE_STATE_REVOKED] = "revoked", [LAPSE_STATE_COMPLETED] = "completed",
        [LAPSE_STATE_EXHAUSTED] = "exhausted", [LAPSE_STATE_DENIED] = "denied",   [LAPSE_STATE_CANCELLED] = "cancelled",
        [LAPSE_STATE_TIMED_OUT] = "timed_out"};
    const struct grant_history *grant = counted->grant;
    if (!in_period(counts, grant->ended_ms))
        return;
    if ((size_t)grant->state < ARRAY_LEN(names) && names[grant->state] != NULL)
        report_increment(counts->counts, names[grant->state]);
    if (grant->activated_ms != 0)
        numbers_add(&counts->durations, grant->ended_ms - grant->activated_ms);
    if (grant->state == LAPSE_STATE_REVOKED)
        numbers_add(&counts->revoked, grant->ended_ms);
    count_in_rows(counts, counted, "ended");
}

/* Counts grants that were active at any time of the period. */
static void count_in_force(struct grant_counts *counts, struct counted *counted)
{
    const struct grant_history *grant = counted->grant;
    int64_t ended_ms = report_end_of(grant);
    if (grant->activated_ms == 0 || grant->activated_ms >= counts->to_ms || ended_ms <= counts->from_ms)
        return;
    count_in_rows(counts, counted, "active");
    if (counts->n_in_force++ < REPORT_LIST)
        json_array_append_new(counts->in_force,
                              json_pack("{s:s, s:s, s:s, s:I, s:I, s:b}", "grant", grant->id, "subject", grant->subject,
                                        "resource", grant->resource, "started_ms", (json_int_t)grant->activated_ms,
                                        "ended_ms", (json_int_t)ended_ms, "live", grant->ended_ms == 0));
}

/* --- All grants --------------------------------------------------------------------------------------------------- */

/* The sort key is stored with the pointer, because reading it from each grant is much slower. */
struct sort_item {
    int64_t activated_ms;
    const struct grant_history *grant;
};

static int compare_by_activation(const void *a, const void *b)
{
    const struct sort_item *x = a, *y = b;
    return x->activated_ms != y->activated_ms
               ? (x->activated_ms > y->activated_ms) - (x->activated_ms < y->activated_ms)
               : strcmp(x->grant->id, y->grant->id);
}

static void count_probes(struct grant_counts *counts, const struct report *report, const struct grant_history *grant)
{
    int64_t sessions = audit_number(counts->counts, "sessions");
    report_count_probes(report, counts->probes, grant);
    set_number(counts->counts, "sessions", sessions - grant->n_sessions);
}

/* Sorts the grants by activation time. The grants of probers are excluded and counted separately. */
static void sort_grants(struct grant_counts *counts, const struct report *report)
{
    size_t n = 0;
    struct sort_item *items = mem_calloc(report->n_histories + 1, sizeof *items);
    for (size_t i = 0; i < report->n_histories; i++) {
        const struct grant_history *grant = &report->histories[i];
        if (report_is_probe_grant(report, grant))
            count_probes(counts, report, grant);
        else
            items[n++] = (struct sort_item){grant->activated_ms, grant};
    }
    qsort(items, n, sizeof *items, compare_by_activation);
    counts->histories = mem_calloc(n + 1, sizeof *counts->histories);
    for (counts->n = 0; counts->n < n; counts->n++)
        counts->histories[counts->n] = items[counts->n].grant;
    free(items);
}

struct grant_counts *grant_counts_new(const struct report *report, const struct record_range *records, json_t *all)
{
    struct grant_counts *counts = mem_calloc(1, sizeof *counts);
    bool is_truncated = records->first > 1 && records->first_ms > report->from_ms;
    counts->from_ms = is_truncated ? records->first_ms : report->from_ms;
    counts->to_ms = report->to_ms;
    counts->counts = all;
    counts->by_rule = json_object();
    counts->by_resource = json_object();
    counts->renewals = json_object();
    counts->probes = json_object();
    counts->in_force = json_array();
    sort_grants(counts, report);
    for (size_t i = 0; i < counts->n; i++) {
        struct counted counted = {.grant = counts->histories[i]};
        count_request(counts, &counted);
        count_beginning(counts, &counted);
        count_end(counts, &counted);
        count_in_force(counts, &counted);
    }
    return counts;
}

void grant_counts_free(struct grant_counts *counts)
{
    json_decref(counts->by_rule);
    json_decref(counts->by_resource);
    json_decref(counts->renewals);
    json_decref(counts->probes);
    json_decref(counts->in_force);
    free(counts->durations.values);
    free(counts->began.values);
    free(counts->revoked.values);
    free(counts->histories);
    free(counts);
}

/* --- Completeness of evidence ------------------------------------------------------------------------------------- */

struct judging {
    const struct report *report;
    uint64_t first;        /* Revision of the first record. */
    json_t *open_sessions; /* A JSON object whose keys are the IDs of the grants with open sessions. */
};

/* Only a revocation needs confirmations. Enforcement points detect the other terminal states themselves. */
static bool is_enforced(const struct judging *judging, const struct grant_history *grant)
{
    if (grant->state != LAPSE_STATE_REVOKED || grant->activated_ms == 0 || grant->has_no_points)
        return true;
    return json_object_get(judging->report->confirmed, audit_map_key_of((int64_t)grant->barrier_id).text) != NULL;
}

static bool is_exposed(const struct report *report, const struct grant_history *grant)
{
    const struct exposed_access access = {grant->id, grant->subject, grant->resource, grant->activated_ms,
                                          grant->ended_ms};
    const char *id;
    size_t i;
    json_t *exposure;
    json_object_foreach (report->exposures, id, exposure)
        if (exposure_concerns(exposure, &access))
            return true;
    /* The barrier also covers the grant's extensions and descendants. */
    const json_t *matched = json_object_get(report->confirmed, audit_map_key_of((int64_t)grant->barrier_id).text);
    json_array_foreach (matched, i, exposure)
        if (json_object_get(report->exposures, audit_map_key_of(audit_number(exposure, "id")).text) != NULL)
            return true;
    return false;
}

/* Returns a new array of the gaps in the grant's records (use_gaps.h). */
static json_t *find_gaps(const struct report *report, const struct grant_history *grant)
{
    const struct use_span span = {grant->resource, grant->activated_ms, grant->deadline_ms, grant->ended_ms};
    json_t *gaps = json_array();
    unused_list_gaps(report->unused, grant->id, &span, gaps);
    return gaps;
}

/* Returns the name of the first missing piece of evidence, or NULL if the evidence is complete. */
static const char *missing_of(const struct judging *judging, const struct grant_history *grant, bool has_gaps)
{
    if (grant->requested_revision < judging->first)
        return "its request";
    if (!grant->has_reason)
        return "a reason";
    if (!grant->is_decided)
        return "an approval";
    if (json_object_get(judging->open_sessions, grant->id) != NULL)
        return "the end of a session";
    if (is_exposed(judging->report, grant))
        return "the resolution of an exposure";
    if (!is_enforced(judging, grant))
        return "receipts of enforcement points";
    if (grant->break_glass && grant->activated_ms != 0 && json_object_get(judging->report->reviewed, grant->id) == NULL)
        return "the review of a break-glass access";
    return has_gaps ? "records of sessions or uses" : NULL;
}

json_t *report_evidence(const struct report *report, const struct grant_counts *counts, uint64_t first)
{
    struct judging judging = {report, first, json_object()};
    json_t *incomplete = json_array(), *missing = json_object(), *session;
    json_int_t ended = 0, complete = 0;
    const char *id;
    json_object_foreach (report->sessions, id, session) {
        json_object_set_new(judging.open_sessions, audit_text(session, "grant_id"), json_true());
    }
    for (size_t i = 0; i < counts->n; i++) {
        const struct grant_history *grant = counts->histories[i];
        if (!in_period(counts, grant->ended_ms))
            continue;
        json_t *gaps = find_gaps(report, grant);
        const char *what = missing_of(&judging, grant, json_array_size(gaps) > 0);
        ended++;
        complete += what == NULL;
        if (what != NULL)
            report_increment(missing, what);
        if (what != NULL && json_array_size(incomplete) < REPORT_LIST)
            json_array_append_new(incomplete,
                                  json_pack("{s:s, s:s, s:s, s:s, s:O}", "grant", grant->id, "subject", grant->subject,
                                            "resource", grant->resource, "missing", what, "gaps", gaps));
        json_decref(gaps);
    }
    json_decref(judging.open_sessions);
    return json_pack("{s:I, s:I, s:f, s:o, s:o}", "ended", ended, "complete", complete, "share_percent",
                     ended == 0 ? 100.0 : 100.0 * (double)complete / (double)ended, "missing", missing, "incomplete",
                     incomplete);
}
