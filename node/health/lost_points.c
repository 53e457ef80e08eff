#include "node/health/lost_points.h"

#include "base/check.h"
#include "base/wire.h"
#include "proto/command/point.h"
#include "proto/grant/identifiers.h"
#include "proto/policy/admin_roles.h"

/* The encoded list is a protobuf message. */
enum { LIST_ENTRY = 1 };
enum { ENTRY_TIME_MS = 1, ENTRY_ID = 2, ENTRY_SCOPE = 3 };

static void remove_point(struct lost_points *points, uint32_t i)
{
    memmove(points->list + i, points->list + i + 1, (--points->n - i) * sizeof *points->list);
    points->has_changed = true;
}

static void add_point(struct lost_points *points, struct slice id, struct slice scope, int64_t time_ms)
{
    if (points->n == LOST_POINTS_MAX) {
        uint32_t i = 0;
        while (i < points->n && points->list[i].unserved[0] != '\0')
            i++;
        remove_point(points, i < points->n ? i : 0);
    }
    struct lost_point *point = &points->list[points->n];
    *point = (struct lost_point){.time_ms = time_ms};
    if (slice_to_cstr(id, point->id, sizeof point->id) && slice_to_cstr(scope, point->scope, sizeof point->scope))
        points->n++;
    points->has_changed = true;
}

void lost_points_apply(struct lost_points *points, const struct store_event *event)
{
    const struct point *point = event->point;
    if (event->type != STORE_EVENT_POINT_REGISTERED && (event->type != STORE_EVENT_POINT_ENDED || point->fenced))
        return;
    for (uint32_t i = points->n; i-- > 0;)
        if (slice_equal(slice_str(points->list[i].id), point->id))
            remove_point(points, i);
    if (event->type == STORE_EVENT_POINT_ENDED && point->ended == POINT_END_LEASE_EXPIRED &&
        !point_is_restore_placeholder(point))
        add_point(points, point->id, point->scope, event->time_ms);
}

/* --- Scans -------------------------------------------------------------------------------------------------------- */

static bool skip_fenced(void *arg, const struct point *point)
{
    (void)arg;
    return point->fenced;
}

static bool is_unserved(const struct store *store, struct slice resource)
{
    return store_visit_overlapping_points(store, resource, skip_fenced, NULL);
}

struct slice lost_point_find_unserved(const struct lost_point *point, const struct store *store)
{
    struct slice scope = slice_str(point->scope), pattern;
    while (scope_next(&scope, &pattern))
        if (is_unserved(store, pattern))
            return pattern;
    return slice_str(point->unserved);
}

struct scan {
    const struct store *store;
    struct slice scope, unserved;
};

/* Stops at a grant whose intersection with the scope has no point. The cluster itself enforces admin roles. */
static bool check_grant(void *arg, const struct grant *grant)
{
    struct scan *scan = arg;
    struct slice scope = scan->scope, pattern;
    while (admin_role_of_resource(grant->resource) == 0 && scope_next(&scope, &pattern)) {
        const struct slice narrower = scope_covers(pattern, grant->resource) ? grant->resource : pattern;
        if (scope_overlaps(pattern, grant->resource) && is_unserved(scan->store, narrower))
            scan->unserved = narrower;
    }
    return scan->unserved.len == 0;
}

static bool is_registered(const struct store *store, struct slice id)
{
    struct point point;
    const uint32_t end = store_point_upper_bound(store, id, store_revision(store));
    return end > 0 && store_point_at(store, end - 1, &point) && slice_equal(point.id, id) && !point.fenced;
}

void lost_points_scan(struct lost_points *points, const struct store *store, int64_t now_ms)
{
    const struct store_filter live = {.states = 1u << GRANT_PENDING | 1u << GRANT_APPROVED | 1u << GRANT_ACTIVE};
    if (points->n == 0)
        return;
    const uint32_t i = points->n_scans++ % points->n;
    struct lost_point *point = &points->list[i];
    struct scan scan = {.store = store, .scope = slice_str(point->scope)};
    if (is_registered(store, slice_str(point->id))) { /* A registration in a snapshot has no event. */
        remove_point(points, i);
        return;
    }
    if (store_list_scope(store, scan.scope, &live, &point->cursor, LOST_POINTS_SCAN_MAX, check_grant, &scan) &&
        scan.unserved.len == 0)
        return;
    point->cursor = (struct store_scope_cursor){0};
    CHECK(slice_to_cstr(scan.unserved, point->unserved, sizeof point->unserved));
    if (scan.unserved.len == 0 && now_ms - point->time_ms >= LOST_POINT_MS)
        remove_point(points, i);
}

void lost_points_reset_scans(struct lost_points *points)
{
    for (uint32_t i = 0; i < points->n; i++)
        points->list[i].cursor = (struct store_scope_cursor){0};
}

/* --- Encoding ----------------------------------------------------------------------------------------------------- */

void lost_points_encode(const struct lost_points *points, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    for (const struct lost_point *point = points->list; point < points->list + points->n; point++) {
        const size_t mark = wire_begin(&writer, LIST_ENTRY);
        wire_put_uint(&writer, ENTRY_TIME_MS, (uint64_t)point->time_ms);
        wire_put_bytes(&writer, ENTRY_ID, slice_str(point->id));
        wire_put_bytes(&writer, ENTRY_SCOPE, slice_str(point->scope));
        wire_end(&writer, mark);
    }
    CHECK(!writer.failed);
}

static void decode_entry(struct lost_points *points, struct slice entry)
{
    struct wire_reader reader = wire_reader(entry);
    struct wire_field field;
    struct slice id = {0}, scope = {0};
    int64_t time_ms = 0;
    while (wire_next(&reader, &field)) {
        if (field.number == ENTRY_TIME_MS && field.type == WIRE_VARINT && field.value <= LIMIT_TIME_MS_MAX)
            time_ms = (int64_t)field.value;
        else if (field.number == ENTRY_ID && field.type == WIRE_BYTES && slice_is_text(field.bytes, false))
            id = field.bytes;
        else if (field.number == ENTRY_SCOPE && field.type == WIRE_BYTES)
            scope = field.bytes;
    }
    if (!reader.failed && id.len > 0 && lapse_is_ok(scope_validate(scope, NULL)))
        add_point(points, id, scope, time_ms);
}

void lost_points_decode(struct lost_points *points, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (field.number == LIST_ENTRY && field.type == WIRE_BYTES)
            decode_entry(points, field.bytes);
}
