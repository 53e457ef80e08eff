#include "client/audit/reports/denial_gaps.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/use_gaps.h"
#include "proto/command/levels.h"
#include "proto/grant/grant.h"
#include "proto/grant/use.h"

/* Maximum error of a point's estimate of cluster time. */
#define CLOCK_ERROR_MS 1000

/* All instances of one ID. */
struct point {
    UT_hash_handle hh;
    char *id;
    int64_t first_ms, latest_ms; /* The earliest and the latest registration. */
    int64_t ended_ms;            /* The end of the last registration; INT64_MAX while the point is registered. */
    int64_t older_first_ms, older_ended_ms; /* The same for the instances of older releases; 0 if there are none. */
    uint32_t connected_lease_ms;            /* The lease of a connected instance that sends reports, or 0. */
    bool is_absent;
    struct lapse_denial_progress *reports; /* Their member `point` is NULL. */
    size_t n, capacity;
};

struct denial_gaps {
    const char *resource;
    int64_t since_ms, until_ms;
    struct point *points; /* A hash table. */
};

enum cause { CAUSE_NOT_STARTED, CAUSE_DROPPED, CAUSE_LOST, CAUSE_ABSENT, CAUSE_SILENT, CAUSE_TOO_OLD };
static const struct {
    const char *name, *words;
} causes[] = {
    [CAUSE_NOT_STARTED] = {"POINT_NOT_STARTED", "had not been started yet"},
    [CAUSE_DROPPED] = {"RECORDS_DROPPED", "has sent reports that were lost, or are stored at an unavailable node"},
    [CAUSE_LOST] = {"POINT_LOST", "stopped before it had sent its last report, or that report was lost"},
    [CAUSE_ABSENT] = {"POINT_ABSENT", "was not running"},
    [CAUSE_SILENT] = {USE_GAP_OVERDUE, "has not reported its latest denials"},
    [CAUSE_TOO_OLD] = {"POINT_TOO_OLD", "ran an older release, which does not report all denials"},
};

struct denial_gaps *denial_gaps_new(const char *resource, int64_t since_ms, int64_t until_ms)
{
    struct denial_gaps *gaps = mem_alloc(sizeof *gaps);
    *gaps = (struct denial_gaps){.resource = resource, .since_ms = since_ms, .until_ms = until_ms};
    return gaps;
}

void denial_gaps_free(struct denial_gaps *gaps)
{
    if (gaps == NULL)
        return;
    struct point *point = gaps->points;
    HASH_CLEAR(hh, gaps->points);
    while (point != NULL) {
        struct point *next = point->hh.next;
        free(point->id);
        free(point->reports);
        free(point);
        point = next;
    }
    free(gaps);
}

/* --- Collecting --------------------------------------------------------------------------------------------------- */

static struct point *find_point(const struct denial_gaps *gaps, const char *id)
{
    struct point *point;
    HASH_FIND(hh, gaps->points, id, (unsigned)strlen(id), point);
    return point;
}

bool denial_gaps_has_point(const struct denial_gaps *gaps, const char *id)
{
    return find_point(gaps, id) != NULL;
}

static bool guards_resource(const struct denial_gaps *gaps, const struct lapse_point *instance)
{
    bool overlaps = *gaps->resource == '\0';
    for (size_t i = 0; i < instance->n_scope && !overlaps; i++)
        overlaps = resource_overlaps(slice_str(instance->scope[i]), slice_str(gaps->resource));
    return overlaps;
}

void denial_gaps_add_point(struct denial_gaps *gaps, const struct lapse_point *instance, int64_t ended_ms)
{
    if (!guards_resource(gaps, instance) || strcmp(instance->id, POINT_BEFORE_RESTORE) == 0)
        return;
    struct point *point = find_point(gaps, instance->id);
    if (point == NULL) {
        point = mem_alloc(sizeof *point);
        *point = (struct point){.id = mem_strdup(instance->id), .first_ms = INT64_MAX};
        HASH_ADD_KEYPTR(hh, gaps->points, point->id, (unsigned)strlen(point->id), point);
    }
    if (instance->absent_since_ms != 0) {
        point->is_absent = true;
        point->first_ms = min_i64(point->first_ms, instance->absent_since_ms);
        return;
    }
    ended_ms = ended_ms == 0 ? INT64_MAX : ended_ms;
    point->first_ms = min_i64(point->first_ms, instance->registered_ms);
    point->latest_ms = max_i64(point->latest_ms, instance->registered_ms);
    point->ended_ms = max_i64(point->ended_ms, ended_ms);
    if (instance->level < LEVEL_SEVENTH) {
        if (point->older_ended_ms == 0 || instance->registered_ms < point->older_first_ms)
            point->older_first_ms = instance->registered_ms;
        point->older_ended_ms = max_i64(point->older_ended_ms, ended_ms);
    } else if (ended_ms == INT64_MAX && !instance->fenced && strcmp(instance->state, "silent") != 0) {
        point->connected_lease_ms = instance->lease_ms;
    }
}

void denial_gaps_add_progress(struct denial_gaps *gaps, const struct lapse_denial_progress *progress)
{
    struct point *point = find_point(gaps, progress->point);
    if (point == NULL)
        return;
    ARRAY_GROW(point->reports, point->n, point->capacity);
    point->reports[point->n] = *progress;
    point->reports[point->n++].point = NULL;
}

/* --- Listing ------------------------------------------------------------------------------------------------------ */

json_t *denial_gap_new(const char *point, const char *cause, int64_t from_ms, int64_t until_ms, const char *words)
{
    char detail[USE_REASON_SIZE], period[AUDIT_PERIOD_SIZE];
    json_t *gap = use_gap_new(point, cause, from_ms, words);
    (void)snprintf(detail, sizeof detail, "%s%s%s (%s)", point, *point == '\0' ? "" : " ", words,
                   audit_period(from_ms, until_ms, period));
    json_object_set_new(gap, "detail", audit_truncated_text(detail));
    json_object_set_new(gap, "until_ms", json_integer(until_ms));
    return gap;
}

static int compare_reports(const void *a, const void *b)
{
    const struct lapse_denial_progress *one = a, *other = b;
    if (one->started_ms != other->started_ms)
        return one->started_ms < other->started_ms ? -1 : 1;
    return one->refusals_before < other->refusals_before ? -1 : one->refusals_before > other->refusals_before;
}

/* Sorts the reports, and merges those of one process between which no refusal is missing. */
static void merge_reports(struct point *point)
{
    size_t n = 0;
    if (point->n > 1)
        qsort(point->reports, point->n, sizeof *point->reports, compare_reports);
    for (size_t i = 0; i < point->n; i++) {
        const struct lapse_denial_progress report = point->reports[i];
        struct lapse_denial_progress *previous = n == 0 ? NULL : &point->reports[n - 1];
        if (previous == NULL || previous->started_ms != report.started_ms ||
            report.refusals_before > previous->refusals_sent) {
            point->reports[n++] = report;
            continue;
        }
        if (report.refusals_before == previous->refusals_before)
            previous->from_ms = min_i64(previous->from_ms, report.from_ms);
        previous->refusals_sent = max_u64(previous->refusals_sent, report.refusals_sent);
        previous->through_ms = max_i64(previous->through_ms, report.through_ms);
        previous->last |= report.last;
    }
    point->n = n;
}

/* Appends the part of a gap that is inside the period. Returns whether there is one. */
static bool add_gap(const struct denial_gaps *gaps, const struct point *point, enum cause cause, int64_t from_ms,
                    int64_t until_ms, json_t *list)
{
    until_ms = max_i64(until_ms, from_ms + 1); /* The estimates of two processes can differ. */
    if (point->older_first_ms < until_ms && from_ms < point->older_ended_ms)
        cause = CAUSE_TOO_OLD;
    from_ms = max_i64(from_ms, gaps->since_ms);
    until_ms = min_i64(until_ms, gaps->until_ms);
    if (from_ms < until_ms)
        json_array_append_new(list,
                              denial_gap_new(point->id, causes[cause].name, from_ms, until_ms, causes[cause].words));
    return from_ms < until_ms;
}

/* Appends the time before the point's first start. Its proxy may have served requests then, even if another point has
 * the same scope. */
static void list_initial_gap(const struct denial_gaps *gaps, const struct point *point, json_t *list)
{
    const int64_t started_ms = point->n == 0 ? point->first_ms : min_i64(point->first_ms, point->reports[0].started_ms);
    if (gaps->since_ms < started_ms)
        (void)add_gap(gaps, point, CAUSE_NOT_STARTED, gaps->since_ms, started_ms, list);
}

/* Appends the gaps between `previous`, which is NULL for the first report, and `report`. */
static void list_gaps_before(const struct denial_gaps *gaps, const struct point *point,
                             const struct lapse_denial_progress *previous, const struct lapse_denial_progress *report,
                             json_t *list)
{
    if (previous != NULL && previous->started_ms == report->started_ms) {
        (void)add_gap(gaps, point, CAUSE_DROPPED, previous->through_ms, report->from_ms + 1, list);
        return;
    }
    if (previous == NULL && point->first_ms + CLOCK_ERROR_MS < report->started_ms)
        (void)add_gap(gaps, point, CAUSE_LOST, point->first_ms, report->started_ms, list);
    else if (previous != NULL && !(previous->last && report->inherited))
        (void)add_gap(gaps, point, previous->last ? CAUSE_ABSENT : CAUSE_LOST, previous->through_ms, report->started_ms,
                      list);
    if (report->refusals_before > 0)
        (void)add_gap(gaps, point, CAUSE_DROPPED, report->started_ms, report->from_ms + 1, list);
}

/* Appends the gap after the last report. Returns whether the point's next report can close it. */
static bool list_final_gap(const struct denial_gaps *gaps, const struct point *point, json_t *list)
{
    const struct lapse_denial_progress *report = point->n == 0 ? NULL : &point->reports[point->n - 1];
    const int64_t from_ms = report == NULL ? point->first_ms : report->through_ms;
    const bool has_stopped = report != NULL && report->last && point->latest_ms <= from_ms;
    if (!has_stopped && point->ended_ms == INT64_MAX)
        return add_gap(gaps, point, CAUSE_SILENT, from_ms, INT64_MAX, list);
    if (!has_stopped || point->is_absent)
        (void)add_gap(gaps, point, has_stopped ? CAUSE_ABSENT : CAUSE_LOST, from_ms,
                      point->is_absent ? INT64_MAX : point->ended_ms, list);
    return false;
}

uint32_t denial_gaps_list(struct denial_gaps *gaps, json_t *list)
{
    uint32_t lease_ms = 0;
    int64_t guarded_ms = gaps->since_ms; /* From this time on, the cluster expects no point. */
    for (struct point *point = gaps->points; point != NULL; point = point->hh.next) {
        merge_reports(point);
        list_initial_gap(gaps, point, list);
        guarded_ms = max_i64(guarded_ms, point->is_absent ? INT64_MAX : point->ended_ms);
        for (size_t i = 0; i < point->n; i++)
            list_gaps_before(gaps, point, i == 0 ? NULL : &point->reports[i - 1], &point->reports[i], list);
        if (list_final_gap(gaps, point, list))
            lease_ms = max_u32(lease_ms, point->connected_lease_ms);
    }
    if (guarded_ms < gaps->until_ms)
        json_array_append_new(
            list, denial_gap_new("", "NO_POINT", guarded_ms, gaps->until_ms, "no enforcement point was running"));
    return lease_ms;
}
