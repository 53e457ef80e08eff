/* Queries about enforcement points and sessions. barrier_queries.c has the queries about barriers. */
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

uint64_t store_point_confirmed(const struct store *store, struct random_id instance)
{
    const uint32_t item = points_find(&store->points, &instance);
    return item == 0 ? 0 : u48_get(points_at(&store->points, item)->confirmed);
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

bool store_session_list(const struct store *store, struct session_cursor *cursor, uint32_t scan_max,
                        store_session_cb visit, void *arg)
{
    const struct session_table *sessions = &store->sessions;
    struct session session;
    for (uint32_t i = sessions_upper_bound(sessions, cursor->point, &cursor->session); i < sessions->order.n;) {
        const uint32_t item = (uint32_t)sorted_list_at(&sessions->order, i++);
        const struct session_item *stored = session_at(sessions, item);
        *cursor = (struct session_cursor){u48_get(stored->registered), stored->id};
        if (!session_is_live(stored, points_at(&store->points, stored->point))) {
            /* Skip all sessions of the removed point. */
            memset(cursor->session.bytes, 0xff, sizeof cursor->session.bytes);
            i = sessions_upper_bound(sessions, cursor->point, &cursor->session);
            continue;
        }
        session_read(sessions, &store->points, item, store->strings.chunks, &session);
        if (!visit(arg, &session) || --scan_max == 0)
            return true;
    }
    return false;
}
