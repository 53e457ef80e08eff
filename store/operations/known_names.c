/* Enumerates the names of people, resources and enforcement points that occur in the store, so that a command can
 * report that a name is unknown. */
#include "base/check.h"
#include "base/minmax.h"
#include "proto/grant/catalog.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/names.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/policy_index.h"
#include "store/lookup/rules.h"
#include "store/operations/limits.h"

struct visiting {
    struct slice name; /* The name or pattern that is searched for. */
    store_name_cb visit;
    void *arg;
};

static lapse_result visit_name(void *arg, struct slice *name, const char *field, struct lapse_error *error)
{
    const struct visiting *visiting = arg;
    (void)field;
    (void)error;
    visiting->visit(visiting->arg, *name);
    return lapse_ok();
}

/* Returns the number of grants or logins to scan. No index finds the matches of a name prefix or a group. */
static uint32_t compute_scan_max(const struct visiting *visiting)
{
    const struct slice name = visiting->name;
    return principal_is_group(name) || memchr(name.data, '*', name.len) != NULL ? UINT32_MAX : LIMIT_SUGGESTION_SCAN;
}

/* Visits a name from the grant or login at position `i`, unless it is only a further suggestion. */
static void visit_principal(struct visiting *visiting, uint32_t i, struct slice name)
{
    if (i < LIMIT_SUGGESTION_SCAN || principal_matches(visiting->name, name))
        visiting->visit(visiting->arg, name);
}

/* Visits the names and patterns in all objects of a kind. */
static void visit_objects(const struct store *store, enum object_kind kind, struct visiting *visiting)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, kind, i)) != NULL; i++)
        CHECK(lapse_is_ok(object_each_name(kind, object->value, true, visit_name, visiting, NULL, NULL)));
}

/* Visits the names in at most LIMIT_SUGGESTION_SCAN of the locks whose names start with `prefix`. A cluster can have
 * hundreds of thousands of offboardings and leavers, so this takes the neighbours of `nearest`, the name that a lock on
 * the searched name would have. */
static void visit_nearby_locks(const struct store *store, struct slice prefix, struct slice nearest,
                               struct visiting *visiting)
{
    const int64_t middle = store_object_from(store, OBJECT_LOCK, nearest);
    const uint32_t first =
        (uint32_t)max_i64(store_object_from(store, OBJECT_LOCK, prefix), middle - LIMIT_SUGGESTION_SCAN / 2);
    for (uint32_t i = first; i < first + LIMIT_SUGGESTION_SCAN; i++) {
        const struct object *object = store_object_at(store, OBJECT_LOCK, i);
        if (object == NULL || !slice_starts_with(object->name, prefix))
            return;
        CHECK(lapse_is_ok(object_each_name(OBJECT_LOCK, object->value, true, visit_name, visiting, NULL, NULL)));
    }
}

/* Visits locked and disabled people. The locks of logins are omitted, because they name only subjects that have
 * logins. */
static void visit_locked_people(const struct store *store, struct visiting *visiting)
{
    char prefix[LOCK_NAME_SIZE], nearest[LOCK_NAME_SIZE];
    struct slice name = visiting->name;
    name.len -= pattern_is_prefix(name);
    visit_nearby_locks(store, lock_name(LOCK_SUBJECT, slice_str(""), prefix), lock_name(LOCK_SUBJECT, name, nearest),
                       visiting);
    visit_nearby_locks(store, slice_str(LEAVER_LOCK_PREFIX), locks_format_leaver_name(name, nearest), visiting);
}

/* Groups are known from the logins of their members. */
static void visit_logins(const struct store *store, struct visiting *visiting)
{
    const struct object *object;
    struct login login;
    const uint32_t max = compute_scan_max(visiting);
    for (uint32_t i = 0; i < max && (object = object_at(&store->objects, OBJECT_LOGIN, i)) != NULL; i++) {
        CHECK(lapse_is_ok(login_decode(object->value, true, &login, NULL)));
        visit_principal(visiting, i, login.subject);
        for (uint32_t k = 0; k < login.n_groups; k++)
            visit_principal(visiting, i, login.groups[k]);
    }
}

static void visit_people(const struct store *store, struct visiting *visiting)
{
    struct role_binding binding;
    string_id last = 0;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        visiting->visit(visiting->arg, binding.member);
    visit_objects(store, OBJECT_POLICY, visiting);
    visit_locked_people(store, visiting);
    visit_objects(store, OBJECT_ELIGIBILITY, visiting);
    visit_logins(store, visiting);
    const uint32_t max = principal_is_group(visiting->name) ? LIMIT_SUGGESTION_SCAN : compute_scan_max(visiting);
    for (uint32_t slot = 1; slot < store->records.n_items && slot < max; slot++) {
        const struct grant_record *record = store_record(store, slot);
        if (record->state == GRANT_NONE)
            continue;
        if (record->subject != last)
            visit_principal(visiting, slot, store_string(store, record->subject));
        if (record->requester != record->subject)
            visit_principal(visiting, slot, store_string(store, record->requester));
        last = record->subject;
    }
}

/* Visits the targets of all locks on resources or on enforcement points. A locked point might no longer be
 * registered. */
static void visit_locked(const struct store *store, enum lock_kind kind, struct visiting *visiting)
{
    char buf[LOCK_NAME_SIZE];
    const struct slice prefix = lock_name(kind, slice_str(""), buf);
    const struct object *object;
    for (uint32_t i = store_object_from(store, OBJECT_LOCK, prefix);
         (object = store_object_at(store, OBJECT_LOCK, i)) != NULL && slice_starts_with(object->name, prefix); i++)
        visiting->visit(visiting->arg, locks_read(object).target);
}

/* Visits the resources that enforcement points report to serve. */
static void visit_catalogs(const struct store *store, struct visiting *visiting)
{
    const struct object *object;
    struct catalog catalog;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_CATALOG, i)) != NULL; i++) {
        CHECK(lapse_is_ok(catalog_decode(object->value, &catalog, NULL)));
        for (uint32_t k = 0; k < catalog.n_entries; k++)
            visiting->visit(visiting->arg, catalog.entries[k].resource);
    }
}

static void visit_eligible_resources(const struct store *store, struct visiting *visiting)
{
    const struct object *object;
    struct eligibility eligibility;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_ELIGIBILITY, i)) != NULL; i++) {
        CHECK(lapse_is_ok(eligibility_decode(object->value, true, &eligibility, NULL)));
        for (uint32_t k = 0; k < eligibility.n_resources; k++)
            visiting->visit(visiting->arg, eligibility.resources[k]);
    }
}

/* A subtree is known if its root is locked, because the output of that lock suggests locking the subtree too. */
static void visit_locked_root(const struct store *store, struct visiting *visiting)
{
    char buf[LOCK_NAME_SIZE];
    const struct slice name = visiting->name;
    if (name.len > 2 && pattern_is_prefix(name) &&
        object_find(&store->objects, OBJECT_LOCK, lock_name(LOCK_RESOURCE, slice_of(name.data, name.len - 2), buf)) !=
            NULL)
        visiting->visit(visiting->arg, name);
}

static void visit_resources(const struct store *store, struct visiting *visiting)
{
    string_id last = 0;
    visit_locked(store, LOCK_RESOURCE, visiting);
    for (uint32_t slot = 1; slot < store->records.n_items && slot < LIMIT_SUGGESTION_SCAN; slot++) {
        const struct grant_record *record = store_record(store, slot);
        if (record->state != GRANT_NONE && record->resource != last)
            visiting->visit(visiting->arg, store_string(store, record->resource));
        last = record->state != GRANT_NONE ? record->resource : last;
    }
    visit_locked_root(store, visiting);
    visit_catalogs(store, visiting);
    visit_eligible_resources(store, visiting);
    policies_each_resource(store, visiting->visit, visiting->arg);
}

/* The ID of an enforcement point stays reserved for its owner after its last instance has ended. */
static void visit_points(const struct store *store, struct visiting *visiting)
{
    struct point point;
    const struct object *owner;
    visit_locked(store, LOCK_POINT, visiting);
    for (uint32_t i = 0; store_point_at(store, i, &point); i++)
        visiting->visit(visiting->arg, point.id);
    for (uint32_t i = 0; (owner = object_at(&store->objects, OBJECT_POINT_OWNER, i)) != NULL; i++)
        visiting->visit(visiting->arg, owner->name);
}

/* Returns a name of a grant or login that matches `name` and that an index finds, or an empty slice. */
static struct slice find_indexed_name(const struct store *store, int kind, struct slice name)
{
    struct login login;
    if (kind == LOCK_RESOURCE) {
        /* Skip the subtrees above the name. There is at most one for each of its segments. */
        const struct index_list *list;
        uint32_t position = 0;
        do
            list = index_next_in_scope(store, name, &position);
        while (list != NULL && !resource_covers(name, store_string(store, list->string)));
        return list == NULL ? (struct slice){0} : store_string(store, list->string);
    }
    const struct requester *requester = requesters_find(store, name);
    const bool is_known = index_find(store, INDEX_SUBJECT, name) != NULL ||
                          (requester != NULL && requester->live_bytes + requester->ended_bytes > 0) ||
                          logins_at(store, logins_first(store, name), name, &login);
    return kind == LOCK_SUBJECT && is_known ? name : (struct slice){0};
}

void store_each_name(const struct store *store, int kind, struct slice name, store_name_cb visit, void *arg)
{
    struct visiting visiting = {name, visit, arg};
    CHECK(name.len > 0 && name.len <= LIMIT_PRINCIPAL);
    const struct slice match = find_indexed_name(store, kind, name);
    if (match.len > 0) {
        visit(arg, match);
        return;
    }
    if (kind == LOCK_RESOURCE)
        visit_resources(store, &visiting);
    else if (kind == LOCK_SUBJECT)
        visit_people(store, &visiting);
    else
        visit_points(store, &visiting);
}
