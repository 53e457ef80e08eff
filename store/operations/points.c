/* Queries about enforcement points and sessions. barrier_steps.c has the queries about barriers. */
#include "store/lookup/lock_lookup.h"

bool store_point_is_locked(const struct store *store, struct slice id)
{
    return locks_of_point(store, id, store_time_ms(store)) != NULL;
}

bool store_point_get(const struct store *store, struct random_id instance, struct point *point)
{
    uint32_t item = points_find(&store->points, &instance);
    if (item == 0 || !point_is_registered(points_at(&store->points, item)))
        return false;
    point_read(points_at(&store->points, item), store->strings.chunks, point);
    return true;
}

bool store_point_at(const struct store *store, uint32_t i, struct point *point)
{
    if (i >= store->points.n)
        return false;
    point_read(points_at(&store->points, points_listed(&store->points, POINTS_BY_ID, i)), store->strings.chunks, point);
    return true;
}

uint32_t store_points(const struct store *store)
{
    return store->points.n;
}

uint32_t store_point_upper_bound(const struct store *store, struct slice id, uint64_t revision)
{
    return points_upper_bound(&store->points, store->strings.chunks, id, revision);
}

bool store_point_after(const struct store *store, uint64_t revision, struct point *point)
{
    const struct points *points = &store->points;
    uint32_t item = points_listed(points, POINTS_BY_AGE, points_since(points, revision + 1));
    if (item != 0)
        point_read(points_at(points, item), store->strings.chunks, point);
    return item != 0;
}

uint64_t store_point_changes(const struct store *store)
{
    return store->points.n_changes;
}

bool store_point_change(const struct store *store, uint64_t number, struct random_id *instance)
{
    if (number >= store->points.n_changes || store->points.n_changes - number > LIMIT_POINT_CHANGES)
        return false;
    *instance = store->points.changes[number % LIMIT_POINT_CHANGES];
    return true;
}

struct visiting {
    const struct store *store;
    store_point_cb visit;
    void *arg;
};

static bool visit_item(void *arg, uint32_t item)
{
    const struct visiting *visiting = arg;
    struct point point;
    point_read(points_at(&visiting->store->points, item), visiting->store->strings.chunks, &point);
    return visiting->visit(visiting->arg, &point);
}

bool store_visit_overlapping_points(const struct store *store, struct slice resource, store_point_cb visit, void *arg)
{
    return points_visit_overlapping(&store->points, store->strings.chunks, resource, POINTS_BY_ID, visit_item,
                                    &(struct visiting){store, visit, arg});
}

bool store_session_get(const struct store *store, struct random_id id, struct session *session)
{
    uint32_t item = sessions_find(&store->sessions, &store->points, &id);
    if (item == 0)
        return false;
    session_read(&store->sessions, &store->points, item, store->strings.chunks, session);
    return true;
}

/* A point's sessions are unordered, so each batch of this many sessions is selected by scanning all of the point's
 * sessions. */
#define SESSIONS_AT_ONCE 512u

static int compare_ids(const struct random_id *a, const struct random_id *b)
{
    return memcmp(a->bytes, b->bytes, sizeof a->bytes);
}

/* Inserts the session into `items`, a sorted array of the sessions with the smallest IDs so far. */
static void keep_smallest(const struct sessions *sessions, uint32_t item, uint32_t *items, uint32_t *n)
{
    const struct random_id *id = &session_at(sessions, item)->id;
    uint32_t at = *n;
    while (at > 0 && compare_ids(&session_at(sessions, items[at - 1])->id, id) > 0)
        at--;
    if (at == SESSIONS_AT_ONCE)
        return;
    *n += *n < SESSIONS_AT_ONCE;
    memmove(&items[at + 1], &items[at], (*n - at - 1) * sizeof items[0]);
    items[at] = item;
}

static uint32_t next_sessions(const struct store *store, const struct point_item *point, const struct random_id *after,
                              uint32_t items[SESSIONS_AT_ONCE])
{
    uint32_t n = 0;
    for (uint32_t item = point->first_session; item != 0; item = session_at(&store->sessions, item)->following)
        if (compare_ids(&session_at(&store->sessions, item)->id, after) > 0)
            keep_smallest(&store->sessions, item, items, &n);
    return n;
}

bool store_session_list(const struct store *store, struct session_cursor *cursor, uint32_t scan_max,
                        store_session_cb visit, void *arg)
{
    uint32_t items[SESSIONS_AT_ONCE], n;
    struct session session;
    for (uint32_t i = points_since(&store->points, cursor->point); i < store->points.n; i += n < SESSIONS_AT_ONCE) {
        const struct point_item *point = points_at(&store->points, points_listed(&store->points, POINTS_BY_AGE, i));
        if (u48_get(point->revision) != cursor->point)
            *cursor = (struct session_cursor){.point = u48_get(point->revision)};
        n = next_sessions(store, point, &cursor->session, items);
        for (uint32_t k = 0; k < n; k++) {
            session_read(&store->sessions, &store->points, items[k], store->strings.chunks, &session);
            cursor->session = session.id;
            if (!visit(arg, &session) || --scan_max == 0)
                return true;
        }
    }
    return false;
}
