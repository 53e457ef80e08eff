#include "bench/lapse/backlog.h"

#include <math.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"
#include "bench/lapse/cluster_internal.h"

#define PAGE_RECORDS 1000

/* Returns the smallest backlog at the `n` revocations from index `first` on. */
static int64_t find_smallest_backlog(const struct backlog_revisions *revocations,
                                     const struct backlog_revisions *reports, size_t first, size_t n)
{
    int64_t smallest = INT64_MAX;
    for (size_t i = first, recorded = 0; i < first + n; i++) {
        while (recorded < reports->n && reports->at[recorded] < revocations->at[i])
            recorded++;
        smallest = min_i64(smallest, (int64_t)i * (int64_t)BACKLOG_REPORTS_PER_REVOCATION - (int64_t)recorded);
    }
    return smallest;
}

double backlog_compute_growth(const struct backlog_revisions *revocations, const struct backlog_revisions *reports)
{
    const size_t quarter = revocations->n / 4;
    if (quarter == 0)
        return 0;
    const int64_t growth = find_smallest_backlog(revocations, reports, 3 * quarter, quarter) -
                           find_smallest_backlog(revocations, reports, quarter, quarter);
    return fmin(fmax((double)growth / (2.0 * (double)quarter * BACKLOG_REPORTS_PER_REVOCATION), 0), 1);
}

lapse_result backlog_read_start(struct system *system, struct backlog_start *start, struct lapse_error *error)
{
    struct lapse_cluster_status status = {0};
    const lapse_result result = cluster_read_status(system, &status, error);
    if (lapse_is_ok(result))
        *start = (struct backlog_start){status.revision, status.time_ms};
    lapse_cluster_status_free(&status);
    return result;
}

/* Appends the revisions of the records of these types that follow `start`. */
static lapse_result read_revisions(struct cluster *cluster, const struct backlog_start *start,
                                   const enum lapse_event_type *types, size_t n_types,
                                   struct backlog_revisions *revisions, struct lapse_error *error)
{
    struct lapse_audit_query_args args = {.filter = {.types = types, .n_types = n_types, .from_ms = start->time_ms},
                                          .page_size = PAGE_RECORDS};
    struct lapse_audit_page page = {0};
    lapse_result result;
    do {
        struct lapse_audit_page next = {0};
        result = lapse_audit_query(cluster->admin, &args, CLUSTER_CALL_MS, &next, error);
        lapse_audit_page_free(&page);
        page = next;
        revisions->at = mem_realloc(revisions->at, (revisions->n + page.n_records + 1) * sizeof *revisions->at);
        for (size_t i = 0; i < page.n_records; i++)
            if (page.records[i].revision > start->revision)
                revisions->at[revisions->n++] = page.records[i].revision;
        args.page_token = page.next_page_token;
    } while (args.page_token != NULL && *args.page_token != '\0');
    lapse_audit_page_free(&page);
    return result;
}

lapse_result backlog_measure_growth(struct system *system, const struct backlog_start *start, double *growth,
                                    struct lapse_error *error)
{
    static const enum lapse_event_type revoked[] = {LAPSE_EVENT_REVOKED};
    static const enum lapse_event_type reported[] = {LAPSE_EVENT_SESSION_STARTED, LAPSE_EVENT_SESSION_ENDED};
    struct backlog_revisions revocations = {0}, reports = {0};
    /* The reports are read last, so that they include all reports that precede the last revocation. */
    lapse_result result = read_revisions(cluster_of(system), start, revoked, ARRAY_LEN(revoked), &revocations, error);
    if (lapse_is_ok(result))
        result = read_revisions(cluster_of(system), start, reported, ARRAY_LEN(reported), &reports, error);
    if (lapse_is_ok(result))
        *growth = backlog_compute_growth(&revocations, &reports);
    free(revocations.at);
    free(reports.at);
    return result;
}
