/* Finds the principals, issuers and enforcement points that have nearly used up their share of a table. */
#include <stdlib.h>

#include "base/check.h"
#include "store/lookup/review_index.h"
#include "store/identity/limits.h"
#include "store/limit_usage.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/login_quotas.h"
#include "store/operations/limits.h"
#include "store/tasks/limits.h"

struct share_search {
    const struct store *store;
    uint64_t quota_bytes;
    store_share_visitor visit;
    void *arg;
};

static void report_if_nearly_full(const struct share_search *search, enum store_share_kind kind, struct slice owner,
                                  uint64_t used, uint64_t limit)
{
    if (used > 0 && store_is_nearly_full(used, limit))
        search->visit(search->arg, &(struct store_share){kind, owner, used, limit});
}

/* A free item of the pool has no bytes. */
static void search_requesters(const struct share_search *search)
{
    const struct store *store = search->store;
    const struct item_pool *pool = &store->requesters.pool;
    for (uint32_t item = 1; item < pool->n_used; item++) {
        const struct requester *requester = item_pool_at(pool, item);
        const uint64_t bytes = requester->live_bytes + requester->ended_bytes;
        if (!store_is_nearly_full(bytes, search->quota_bytes))
            continue;
        const struct slice name = store_string(store, requester->name);
        report_if_nearly_full(search, STORE_SHARE_QUOTA, name, bytes, search->quota_bytes);
        report_if_nearly_full(search, STORE_SHARE_LIVE_BYTES, name, requester->live_bytes, store->requester_bytes_max);
        report_if_nearly_full(search, STORE_SHARE_PENDING, name, requester->pending, LIMIT_PENDING_PER_REQUESTER);
    }
}

static void search_points(const struct share_search *search)
{
    const struct store *store = search->store;
    const struct points *points = &store->points;
    if (!store_is_nearly_full(points->n, LIMIT_POINTS_PER_PRINCIPAL) &&
        !store_is_nearly_full(store->sessions.n, LIMIT_SESSIONS_PER_POINT))
        return;
    for (uint32_t i = 0, item; (item = points_listed(points, POINTS_BY_PRINCIPAL, i)) != 0;) {
        const string_id principal = points_at(points, item)->principal;
        uint32_t n = 0, sessions = 0;
        for (; item != 0 && points_at(points, item)->principal == principal;
             item = points_listed(points, POINTS_BY_PRINCIPAL, ++i), n++) {
            const struct point_item *point = points_at(points, item);
            sessions += point->sessions;
            report_if_nearly_full(search, STORE_SHARE_POINT_SESSIONS, store_string(store, point->id), point->sessions,
                                  LIMIT_SESSIONS_PER_POINT);
        }
        const struct slice name = store_string(store, principal);
        report_if_nearly_full(search, STORE_SHARE_POINTS, name, n, LIMIT_POINTS_PER_PRINCIPAL);
        report_if_nearly_full(search, STORE_SHARE_SESSIONS, name, sessions,
                              (LIMIT_SESSIONS - (store->sessions.n - sessions)) / 2);
    }
}

/* An object's name is a principal, a space and a task. The names are sorted, so a principal with half of the limit has
 * one of the sampled objects. The names that begin with a space index the tasks' requesters. */
static void search_tasks(const struct share_search *search)
{
    const struct object *object;
    struct slice previous = {0};
    for (uint32_t i = 0; (object = store_object_at(search->store, OBJECT_TASK_CARRIED, i)) != NULL;
         i += LIMIT_TASKS_CARRIED / 2) {
        const uint8_t *space = memchr(object->name.data, ' ', object->name.len);
        const struct slice owner = slice_of(object->name.data, space == NULL ? 0 : (size_t)(space - object->name.data));
        if (owner.len > 0 && !slice_equal(owner, previous))
            report_if_nearly_full(
                search, STORE_SHARE_TASKS, owner,
                store_objects_count(search->store, OBJECT_TASK_CARRIED, slice_of(owner.data, owner.len + 1)),
                LIMIT_TASKS_CARRIED);
        previous = owner;
    }
}

static int compare_names(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

static void search_reviews(const struct share_search *search)
{
    const struct store *store = search->store;
    const uint32_t n = store->objects.kinds[OBJECT_REVIEW].n;
    if (!store_is_nearly_full(n, LIMIT_REVIEWS_PER_REQUESTER))
        return;
    struct slice *persons = mem_calloc(n, sizeof *persons);
    for (uint32_t i = 0; i < n; i++) {
        struct review review;
        reviews_read(store_object_at(store, OBJECT_REVIEW, i), &review);
        persons[i] = accounts_person(store, review.requester);
    }
    qsort(persons, n, sizeof *persons, compare_names);
    for (uint32_t first = 0, end = 0; first < n; first = end) {
        while (end < n && slice_equal(persons[end], persons[first]))
            end++;
        report_if_nearly_full(search, STORE_SHARE_REVIEWS, persons[first], end - first, LIMIT_REVIEWS_PER_REQUESTER);
    }
    free(persons);
}

/* Reports the fuller of the owner's two limits. A person is omitted, because a logout frees the person's share. */
static void report_logins(void *arg, const struct login_usage *usage)
{
    struct store_usage live = usage->live, stored = usage->stored;
    if (usage->is_subject) {
        if (principal_is_person(usage->owner))
            return;
        live.limit = LIMIT_LOGINS_PER_WORKLOAD;
        stored.limit = LIMIT_LOGINS_ENDED * LIMIT_LOGINS_PER_WORKLOAD;
    }
    const struct store_usage fuller =
        (uint64_t)live.used * stored.limit >= (uint64_t)stored.used * live.limit ? live : stored;
    report_if_nearly_full(arg, STORE_SHARE_LOGINS, usage->owner, fuller.used, fuller.limit);
}

void store_visit_full_shares(const struct store *store, uint64_t quota_bytes, store_share_visitor visit, void *arg)
{
    struct share_search search = {store, quota_bytes, visit, arg};
    search_requesters(&search);
    search_points(&search);
    search_tasks(&search);
    search_reviews(&search);
    if (store_is_nearly_full(store->objects.kinds[OBJECT_LOGIN].n, LIMIT_LOGINS_PER_WORKLOAD))
        login_quotas_visit(store, report_logins, &search);
}
