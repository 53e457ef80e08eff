#include "client/audit/reports/use_gaps.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/limits.h"
#include "proto/grant/grant.h"
#include "proto/grant/use.h"
#include "proto/policy/admin_roles.h"

/* A point counts as silent if its last usage report is older than this. It has then also missed its periodic empty
 * report. */
#define SILENT_MS (3LL * LIMIT_USE_QUIET_MS)
/* Time by which a point sends its next report and the cluster records it, even if the point is idle. */
#define NEXT_REPORT_MS (LIMIT_USE_QUIET_MS + 5LL * LIMIT_USE_PAUSE_MS_MIN)
/* Maximum number of points that one reason names. */
#define POINTS_NAMED 4

struct point_usage {
    char *id, *scope; /* `scope` has space-separated patterns. */
    struct use_reporter reports;
    int64_t contact_ms; /* The time of the point's last ping; 0 if it is unknown. */
    bool is_check_only;
    bool is_unresponsive; /* The instance is fenced, or the nodes report it as silent. */
};

struct use_gaps {
    struct point_usage *points;
    size_t n, capacity;
    json_t *by_instance; /* Maps an instance to its index in `points`. */
    bool has_all, is_listed;
    int64_t since_ms, until_ms;
    const char *before; /* A static string that explains why uses before `since_ms` are unknown. */
    /* A cache of the points that are relevant to the last queried resource. Of the registered points that report
     * regularly, it has only the one with the oldest report. */
    char *resource;
    const struct point_usage **near, *slowest;
    size_t n_near;
    uint32_t longest_lease_ms;
    /* A cache of the points that may have a gap for any grant, or NULL. */
    const struct point_usage **suspects;
    size_t n_suspects;
};

struct use_gaps *use_gaps_new(void)
{
    struct use_gaps *gaps = mem_calloc(1, sizeof *gaps);
    gaps->by_instance = json_object();
    return gaps;
}

void use_gaps_free(struct use_gaps *gaps)
{
    if (gaps == NULL)
        return;
    for (size_t i = 0; i < gaps->n; i++) {
        free(gaps->points[i].id);
        free(gaps->points[i].scope);
    }
    json_decref(gaps->by_instance);
    free(gaps->points);
    free(gaps->resource);
    free(gaps->near);
    free(gaps->suspects);
    free(gaps);
}

/* --- Collecting --------------------------------------------------------------------------------------------------- */

static void clear_caches(struct use_gaps *gaps)
{
    free(gaps->resource);
    free(gaps->suspects);
    gaps->resource = NULL;
    gaps->suspects = NULL;
}

/* `fenced_ms` is the time of the point's event if that is POINT_FENCED, and otherwise 0. */
static void put_point(struct use_gaps *gaps, const struct lapse_point *point, int64_t ended_ms, int64_t fenced_ms)
{
    enum { HEX = 2 * sizeof(struct random_id) };
    /* The key includes the scope, because each summary of a lost point has only one resource of its scope. */
    char key[HEX + LIMIT_SCOPE_PATTERNS * (LIMIT_RESOURCE + 1) + 1] = "", *const scope = key + HEX;
    if (point->instance.len != sizeof(struct random_id))
        return;
    slice_to_hex(slice_of(point->instance.data, point->instance.len), key);
    for (size_t i = 0; i < point->n_scope; i++)
        cstr_append(scope, sizeof key - HEX, "%s%s", i == 0 ? "" : " ", point->scope[i]);
    const json_t *index = json_object_get(gaps->by_instance, key);
    if (index == NULL) {
        ARRAY_GROW(gaps->points, gaps->n, gaps->capacity);
        json_object_set_new(gaps->by_instance, key, json_integer((json_int_t)gaps->n));
        gaps->points[gaps->n++] = (struct point_usage){.id = mem_strdup(point->id), .scope = mem_strdup(scope)};
    }
    struct point_usage *point_usage = &gaps->points[index == NULL ? gaps->n - 1 : (size_t)json_integer_value(index)];
    clear_caches(gaps);
    if (fenced_ms != 0 && index != NULL) { /* The point's other members may be newer than this event. */
        point_usage->reports.fenced_ms = fenced_ms;
        point_usage->is_unresponsive = true;
        point_usage->reports.through_ms = max_i64(point_usage->reports.through_ms, point->use_through_ms);
        point_usage->reports.is_complete |= point->use_complete;
        point_usage->reports.is_synchronizing &= point->synchronizing;
        return;
    }
    if (point->fenced && fenced_ms == 0)
        fenced_ms = max_i64(point_usage->reports.fenced_ms, USE_FENCED_EARLIER);
    point_usage->reports = (struct use_reporter){.registered_ms = point->registered_ms,
                                                 .through_ms = point->use_through_ms,
                                                 .lost_ms = point->use_lost_ms,
                                                 .ended_ms = ended_ms,
                                                 .fenced_ms = fenced_ms,
                                                 .lease_ms = point->lease_ms,
                                                 .is_complete = point->use_complete,
                                                 .is_synchronizing = point->synchronizing,
                                                 .has_left = ended_ms != 0 && strcmp(point->ended, "LEFT") == 0,
                                                 .is_placeholder = strcmp(point->id, POINT_BEFORE_RESTORE) == 0};
    point_usage->contact_ms = point->last_contact_ms;
    point_usage->is_check_only = point->termination == LAPSE_TERMINATION_NONE;
    point_usage->is_unresponsive = point->fenced || strcmp(point->state, "silent") == 0;
}

void use_gaps_add_lost_point(struct use_gaps *gaps, const struct lapse_point *point)
{
    put_point(gaps, point, point->absent_since_ms, 0);
}

void use_gaps_add_point(struct use_gaps *gaps, const struct lapse_point *point)
{
    /* Skip an absent point: its list entry lacks the times of its usage reports, which its POINT_ENDED event has. */
    if (point->absent_since_ms == 0)
        put_point(gaps, point, 0, 0);
}

static void begin_at(struct use_gaps *gaps, int64_t time_ms, const char *before)
{
    if (time_ms <= gaps->since_ms)
        return;
    gaps->since_ms = time_ms;
    gaps->before = before;
}

void use_gaps_add_event(struct use_gaps *gaps, const struct lapse_event *event)
{
    if (!gaps->is_listed)
        gaps->until_ms = max_i64(gaps->until_ms, event->time_ms);
    if (event->type == LAPSE_EVENT_POINT_ENDED) {
        put_point(gaps, &event->point, event->time_ms, 0);
    } else if (event->type == LAPSE_EVENT_POINT_FENCED) {
        put_point(gaps, &event->point, 0, event->time_ms);
    } else if (event->type == LAPSE_EVENT_POINT_REGISTERED && !gaps->is_listed) {
        put_point(gaps, &event->point, 0, 0);
    } else if (event->type == LAPSE_EVENT_EPOCH_STARTED) {
        begin_at(gaps, event->time_ms, "the cluster was restored after the grant was activated");
    } else if (event->type == LAPSE_EVENT_INITIALIZED && !gaps->is_listed) {
        gaps->has_all = true;
    }
}

void use_gaps_listed(struct use_gaps *gaps, int64_t since_ms, int64_t now_ms)
{
    gaps->has_all = gaps->is_listed = true;
    gaps->until_ms = now_ms;
    clear_caches(gaps);
    begin_at(gaps, since_ms, "the grant was activated before the oldest record");
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

const char *use_gaps_find_check_only(const struct use_gaps *gaps, const struct use_span *span)
{
    for (const struct point_usage *point = gaps->points; point < ARRAY_END(gaps->points, gaps->n); point++)
        if (point->is_check_only && point->reports.registered_ms <= span->ended_ms &&
            (point->reports.ended_ms == 0 || point->reports.ended_ms >= span->activated_ms) &&
            scope_overlaps(slice_str(point->scope), slice_str(span->resource)))
            return point->id;
    return NULL;
}

/* --- Lost records ------------------------------------------------------------------------------------------------- */

json_t *use_gap_new(const char *point, const char *cause, int64_t time_ms, const char *words)
{
    char detail[USE_REASON_SIZE], clock[AUDIT_CLOCK_SIZE];
    snprintf(detail, sizeof detail, "%s%s%s (%s)", point, *point == '\0' ? "" : " ", words,
             audit_clock(time_ms, clock));
    return json_pack("{s:s, s:s, s:I, s:o}", "point", point, "cause", cause, "time_ms", (json_int_t)time_ms, "detail",
                     audit_truncated_text(detail));
}

/* Returns whether a registered point may have crashed. A running point pings after a third of its lease. */
static bool is_overdue(const struct use_gaps *gaps, const struct point_usage *point)
{
    const int64_t allowed_ms = point->reports.lease_ms / 2 + 2LL * LIMIT_USE_PAUSE_MS_MIN;
    return point->reports.ended_ms == 0 &&
           (point->is_unresponsive || (point->contact_ms != 0 && gaps->until_ms - point->contact_ms > allowed_ms));
}

static void select_suspects(struct use_gaps *gaps)
{
    gaps->suspects = mem_calloc(gaps->n + 1, sizeof *gaps->suspects);
    gaps->n_suspects = 0;
    for (const struct point_usage *point = gaps->points; point < ARRAY_END(gaps->points, gaps->n); point++)
        if (point->reports.is_placeholder || point->reports.lost_ms != 0 ||
            (!point->reports.is_complete && (point->reports.ended_ms != 0 || is_overdue(gaps, point))))
            gaps->suspects[gaps->n_suspects++] = point;
}

void use_gaps_list(struct use_gaps *gaps, const struct use_span *span, json_t *list)
{
    /* No enforcement point checks a grant of a Lapse role. */
    if (span->activated_ms == 0 || admin_role_of_resource(slice_str(span->resource)) != 0)
        return;
    if (gaps->suspects == NULL)
        select_suspects(gaps);
    for (size_t i = 0; i < gaps->n_suspects; i++) {
        const struct point_usage *point = gaps->suspects[i];
        struct use_reporter reports = point->reports;
        if (is_overdue(gaps, point))
            reports.ended_ms = gaps->until_ms;
        const enum use_gap gap = use_find_gap(&reports, span->activated_ms, span->ended_ms);
        if (gap == USE_GAP_NONE || !scope_overlaps(slice_str(point->scope), slice_str(span->resource)))
            continue;
        json_t *item;
        if (gap == USE_GAP_RESTORED)
            item = use_gap_new("", "RESTORED", reports.registered_ms, "the cluster was restored from a backup");
        else if (gap == USE_GAP_DROPPED)
            item = use_gap_new(point->id, "RECORDS_DROPPED", reports.lost_ms, "has dropped usage records");
        else if (point->reports.ended_ms == 0)
            item = use_gap_new(point->id, USE_GAP_OVERDUE, reports.ended_ms,
                               "is unreachable or was replaced, and has not sent its last report");
        else
            item = use_gap_new(point->id, "POINT_LOST", reports.ended_ms,
                               "crashed or lost its lease before it had sent its last report");
        json_array_append_new(list, item);
    }
}

/* --- Unused grants ------------------------------------------------------------------------------------------------ */

static void select_points(struct use_gaps *gaps, const char *resource)
{
    if (gaps->resource != NULL && strcmp(gaps->resource, resource) == 0)
        return;
    free(gaps->resource);
    gaps->resource = mem_strdup(resource);
    gaps->near = mem_realloc(gaps->near, (gaps->n + 1) * sizeof *gaps->near);
    gaps->n_near = gaps->longest_lease_ms = 0;
    gaps->slowest = NULL;
    for (const struct point_usage *point = gaps->points; point < ARRAY_END(gaps->points, gaps->n); point++) {
        const struct use_reporter *reports = &point->reports;
        if ((reports->is_complete && reports->lost_ms == 0) || reports->is_placeholder ||
            !scope_overlaps(slice_str(point->scope), slice_str(resource)))
            continue;
        const bool is_reporting = reports->ended_ms == 0 && reports->through_ms != 0 && !reports->is_complete;
        if (is_reporting && (gaps->slowest == NULL || reports->through_ms < gaps->slowest->reports.through_ms))
            gaps->slowest = point;
        if (!is_reporting || reports->lost_ms != 0)
            gaps->near[gaps->n_near++] = point;
        if (reports->lease_ms > gaps->longest_lease_ms)
            gaps->longest_lease_ms = reports->lease_ms;
    }
}

static bool awaits_first_report(const struct use_gaps *gaps, const struct use_reporter *reports)
{
    return reports->ended_ms == 0 && reports->through_ms == 0 && reports->lost_ms == 0 &&
           gaps->until_ms < reports->registered_ms + NEXT_REPORT_MS;
}

/* Returns why this point's usage record from `from_ms` to `to_ms` is incomplete, or NULL. The next report of a point
 * that has reported before does not count as a gap. */
static const char *describe_gap(const struct use_gaps *gaps, const struct use_reporter *reports, int64_t from_ms,
                                int64_t to_ms)
{
    const int64_t last_grant_ms = reports->fenced_ms != 0 ? reports->fenced_ms : reports->ended_ms;
    if (reports->registered_ms > to_ms || (last_grant_ms != 0 && last_grant_ms < from_ms))
        return NULL;
    if (reports->lost_ms >= from_ms)
        return "has dropped usage records";
    if (reports->is_complete || reports->through_ms >= to_ms)
        return NULL;
    if (awaits_first_report(gaps, reports))
        return "has not sent its first usage report yet";
    if (reports->ended_ms != 0 && (reports->through_ms != 0 || !reports->has_left))
        return "stopped without sending its last usage report";
    return reports->through_ms == 0 ? "has not declared that it reports all use" : NULL;
}

/* Writes the gaps of the selected points to `known`, and returns whether there is one. Sets `*first_report_ms` to the
 * time by which all of them close, or to INT64_MAX if one of them is permanent. */
static bool name_gaps(const struct use_gaps *gaps, const struct use_span *span, int64_t to_ms,
                      struct use_knowledge *known, int64_t *first_report_ms)
{
    size_t n = 0;
    for (size_t i = 0; i < gaps->n_near; i++) {
        const struct point_usage *point = gaps->near[i];
        const char *gap = describe_gap(gaps, &point->reports, span->activated_ms, to_ms);
        if (gap == NULL)
            continue;
        const bool is_pending = awaits_first_report(gaps, &point->reports);
        *first_report_ms =
            max_i64(*first_report_ms, is_pending ? point->reports.registered_ms + NEXT_REPORT_MS : INT64_MAX);
        if (++n <= POINTS_NAMED)
            cstr_append(known->reason, sizeof known->reason, "%s%s %s", n == 1 ? "" : "; ", point->id, gap);
    }
    if (n > POINTS_NAMED)
        cstr_append(known->reason, sizeof known->reason, "; %zu more enforcement points have gaps", n - POINTS_NAMED);
    return n > 0;
}

void use_gaps_evaluate(struct use_gaps *gaps, const struct use_span *span, struct use_knowledge *known)
{
    char clock[AUDIT_CLOCK_SIZE];
    const char *lack = admin_role_of_resource(slice_str(span->resource)) != 0
                           ? "no enforcement point reports the use of a Lapse role"
                       : !gaps->has_all ? "the list of enforcement points is incomplete in these records"
                       : span->activated_ms < gaps->since_ms ? gaps->before
                                                             : NULL;
    known->until_ms = known->final_ms = 0;
    snprintf(known->reason, sizeof known->reason, "%s", lack == NULL ? "" : lack);
    if (lack != NULL)
        return;
    select_points(gaps, span->resource);
    /* A point that has not received a revocation admits users until its lease expires. */
    const bool is_active = span->ended_ms == 0;
    const int64_t to_ms =
        is_active ? span->deadline_ms : min_i64(span->ended_ms + gaps->longest_lease_ms, span->deadline_ms);
    /* The first report after this time decides. */
    const int64_t needed_ms = is_active ? span->activated_ms : to_ms;
    int64_t final_ms = 0;
    if (name_gaps(gaps, span, to_ms, known, &final_ms)) {
        final_ms = max_i64(final_ms, needed_ms + NEXT_REPORT_MS);
    } else {
        /* A node commits the first use of a grant before it responds, or at least tries to for this time. */
        int64_t until_ms = gaps->until_ms - LIMIT_USE_PAUSE_MS_MIN;
        const bool waits_for_point = gaps->slowest != NULL && gaps->slowest->reports.through_ms < until_ms;
        until_ms = waits_for_point ? gaps->slowest->reports.through_ms : until_ms;
        if (is_active ? until_ms > span->activated_ms && until_ms > gaps->until_ms - SILENT_MS : until_ms >= to_ms) {
            known->until_ms = is_active ? until_ms : INT64_MAX;
            return;
        }
        final_ms = needed_ms + (gaps->slowest != NULL ? NEXT_REPORT_MS : 2LL * LIMIT_USE_PAUSE_MS_MIN);
        if (waits_for_point)
            snprintf(known->reason, sizeof known->reason, "%s has not reported since %s", gaps->slowest->id,
                     audit_clock(until_ms, clock));
        else
            snprintf(known->reason, sizeof known->reason, "the grant's latest use may not be recorded yet");
    }
    /* A report that is late may never arrive, and an export receives no further records. */
    if (gaps->is_listed && final_ms != INT64_MAX && final_ms > gaps->until_ms)
        known->final_ms = final_ms;
}
