#include "client/audit/reports/use_gaps.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/limits.h"
#include "proto/grant/grant.h"
#include "proto/policy/admin_roles.h"

/* A point counts as silent if its last usage report is older than this. It has then also missed its periodic empty
 * report. */
#define SILENT_MS (3LL * LIMIT_USE_QUIET_MS)

struct point_usage {
    char *id, *scope; /* `scope` has space-separated patterns. */
    int64_t registered_ms, lost_ms, through_ms;
    int64_t ended_ms; /* When the point's registration ended; 0 while it is registered. */
    uint32_t lease_ms;
    bool is_complete, is_check_only;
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
    free(gaps);
}

/* --- Collecting --------------------------------------------------------------------------------------------------- */

static void put_point(struct use_gaps *gaps, const struct lapse_point *point, int64_t ended_ms)
{
    char instance[2 * sizeof(struct random_id) + 1] = "", scope[LIMIT_SCOPE_PATTERNS * (LIMIT_RESOURCE + 1) + 1] = "";
    if (point->instance.len == sizeof(struct random_id))
        slice_to_hex(slice_of(point->instance.data, point->instance.len), instance);
    const json_t *index = json_object_get(gaps->by_instance, instance);
    if (index == NULL) {
        for (size_t i = 0; i < point->n_scope; i++)
            cstr_append(scope, sizeof scope, "%s%s", i == 0 ? "" : " ", point->scope[i]);
        ARRAY_GROW(gaps->points, gaps->n, gaps->capacity);
        json_object_set_new(gaps->by_instance, instance, json_integer((json_int_t)gaps->n));
        gaps->points[gaps->n++] = (struct point_usage){.id = mem_strdup(point->id), .scope = mem_strdup(scope)};
    }
    struct point_usage *point_usage = &gaps->points[index == NULL ? gaps->n - 1 : (size_t)json_integer_value(index)];
    point_usage->registered_ms = point->registered_ms;
    point_usage->lease_ms = point->lease_ms;
    point_usage->lost_ms = point->use_lost_ms;
    point_usage->through_ms = point->use_through_ms;
    point_usage->is_complete = point->use_complete;
    point_usage->is_check_only = point->termination == LAPSE_TERMINATION_NONE;
    point_usage->ended_ms = ended_ms;
    free(gaps->resource);
    gaps->resource = NULL;
}

void use_gaps_add_point(struct use_gaps *gaps, const struct lapse_point *point)
{
    /* Skip an absent point: its list entry lacks the times of its usage reports, which its POINT_ENDED event has. */
    if (point->absent_since_ms == 0)
        put_point(gaps, point, 0);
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
        put_point(gaps, &event->point, event->time_ms);
    } else if (event->type == LAPSE_EVENT_POINT_REGISTERED && !gaps->is_listed) {
        put_point(gaps, &event->point, 0);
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
    begin_at(gaps, since_ms, "the grant was activated before the oldest record");
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

const char *use_gaps_find_check_only(const struct use_gaps *gaps, const struct use_span *span)
{
    for (const struct point_usage *point = gaps->points; point < ARRAY_END(gaps->points, gaps->n); point++)
        if (point->is_check_only && point->registered_ms <= span->ended_ms &&
            (point->ended_ms == 0 || point->ended_ms >= span->activated_ms) &&
            scope_overlaps(slice_str(point->scope), slice_str(span->resource)))
            return point->id;
    return NULL;
}

static void select_points(struct use_gaps *gaps, const char *resource)
{
    if (gaps->resource != NULL && strcmp(gaps->resource, resource) == 0)
        return;
    free(gaps->resource);
    gaps->resource = mem_strdup(resource);
    gaps->near = mem_realloc(gaps->near, (gaps->n + 1) * sizeof *gaps->near);
    gaps->n_near = gaps->longest_lease_ms = 0;
    gaps->slowest = NULL;
    for (const struct point_usage *point_usage = gaps->points; point_usage < ARRAY_END(gaps->points, gaps->n);
         point_usage++) {
        if ((point_usage->is_complete && point_usage->lost_ms == 0) ||
            !scope_overlaps(slice_str(point_usage->scope), slice_str(resource)))
            continue;
        bool reports = point_usage->ended_ms == 0 && point_usage->through_ms != 0 && !point_usage->is_complete;
        if (reports && (gaps->slowest == NULL || point_usage->through_ms < gaps->slowest->through_ms))
            gaps->slowest = point_usage;
        if (!reports || point_usage->lost_ms != 0)
            gaps->near[gaps->n_near++] = point_usage;
        if (point_usage->lease_ms > gaps->longest_lease_ms)
            gaps->longest_lease_ms = point_usage->lease_ms;
    }
}

/* Returns why this point's usage record from `from_ms` to `to_ms` is incomplete, or NULL. Pending reports do not count
 * as a gap. */
static const char *describe_gap(const struct point_usage *point_usage, int64_t from_ms, int64_t to_ms)
{
    if (point_usage->registered_ms > to_ms || (point_usage->ended_ms != 0 && point_usage->ended_ms < from_ms))
        return NULL;
    if (point_usage->lost_ms >= from_ms)
        return "has dropped usage records";
    if (point_usage->is_complete || point_usage->through_ms >= to_ms)
        return NULL;
    if (point_usage->through_ms == 0)
        return "has not declared that it reports all use";
    return point_usage->ended_ms != 0 ? "stopped without sending its last usage report" : NULL;
}

int64_t use_gaps_known_until(struct use_gaps *gaps, const struct use_span *span, char reason[USE_REASON_SIZE])
{
    char clock[AUDIT_CLOCK_SIZE];
    const char *lack = admin_role_of_resource(slice_str(span->resource)) != 0
                           ? "no enforcement point reports the use of a Lapse role"
                       : !gaps->has_all ? "the list of enforcement points is incomplete in these records"
                       : span->activated_ms < gaps->since_ms ? gaps->before
                                                             : NULL;
    if (lack != NULL) {
        snprintf(reason, USE_REASON_SIZE, "%s", lack);
        return 0;
    }
    select_points(gaps, span->resource);
    /* A point that has not received a revocation admits users until its lease expires. */
    const bool is_active = span->ended_ms == 0;
    const int64_t to_ms =
        is_active ? span->deadline_ms : min_i64(span->ended_ms + gaps->longest_lease_ms, span->deadline_ms);
    for (size_t i = 0; i < gaps->n_near; i++)
        if ((lack = describe_gap(gaps->near[i], span->activated_ms, to_ms)) != NULL) {
            snprintf(reason, USE_REASON_SIZE, "%s %s", gaps->near[i]->id, lack);
            return 0;
        }
    /* Nodes also record uses for the checks that they serve, and report them within LIMIT_USE_PAUSE_MS_MIN. */
    int64_t until_ms = gaps->until_ms - LIMIT_USE_PAUSE_MS_MIN;
    const bool waits_for_point = gaps->slowest != NULL && gaps->slowest->through_ms < until_ms;
    until_ms = waits_for_point ? gaps->slowest->through_ms : until_ms;
    if (!is_active && until_ms >= to_ms)
        return INT64_MAX;
    if (is_active && until_ms > span->activated_ms && until_ms > gaps->until_ms - SILENT_MS)
        return until_ms;
    if (waits_for_point)
        snprintf(reason, USE_REASON_SIZE, "%s has not reported since %s", gaps->slowest->id,
                 audit_clock(until_ms, clock));
    else
        snprintf(reason, USE_REASON_SIZE, "the grant's latest use may not be recorded yet");
    return 0;
}
