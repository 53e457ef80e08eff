/* Enumerates the names of people, resources and enforcement points that occur in the store, so that a command can
 * report that a name is unknown. */
#include "base/check.h"
#include "proto/policy/names.h"
#include "store/lookup/policy_index.h"
#include "store/lookup/rules.h"

struct visiting {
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

/* Visits the names and patterns in policies, locks and eligibilities. */
static void visit_governed(const struct store *store, struct visiting *visiting)
{
    const struct object *object;
    for (int kind = OBJECT_POLICY; kind <= OBJECT_ELIGIBILITY; kind++)
        for (uint32_t i = 0; (object = object_at(&store->objects, (enum object_kind)kind, i)) != NULL; i++)
            CHECK(lapse_is_ok(object_each_name(object->kind, object->value, true, visit_name, visiting, NULL, NULL)));
}

/* Groups are known from the logins of their members. */
static void visit_logins(const struct store *store, struct visiting *visiting)
{
    const struct object *object;
    struct login login;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_LOGIN, i)) != NULL; i++) {
        CHECK(lapse_is_ok(login_decode(object->value, true, &login, NULL)));
        visiting->visit(visiting->arg, login.subject);
        for (uint32_t k = 0; k < login.n_groups; k++)
            visiting->visit(visiting->arg, login.groups[k]);
    }
}

static void visit_people(const struct store *store, struct visiting *visiting)
{
    struct role_binding binding;
    string_id last = 0;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        visiting->visit(visiting->arg, binding.member);
    visit_governed(store, visiting);
    visit_logins(store, visiting);
    for (uint32_t slot = 1; slot < store->records.n_items; slot++) {
        const struct record *record = store_record(store, slot);
        if (record->state == GRANT_NONE)
            continue;
        if (record->subject != last)
            visiting->visit(visiting->arg, store_string(store, record->subject));
        if (record->requester != record->subject)
            visiting->visit(visiting->arg, store_string(store, record->requester));
        last = record->subject;
    }
}

/* A rule for all resources ("*") contributes no resource name. */
static void visit_rule(void *arg, struct slice resource)
{
    const struct visiting *visiting = arg;
    if (!slice_equal(resource, slice_str("*")))
        visiting->visit(visiting->arg, resource);
}

static void visit_resources(const struct store *store, struct visiting *visiting)
{
    string_id last = 0;
    for (uint32_t slot = 1; slot < store->records.n_items; slot++) {
        const struct record *record = store_record(store, slot);
        if (record->state != GRANT_NONE && record->resource != last)
            visiting->visit(visiting->arg, store_string(store, record->resource));
        last = record->state != GRANT_NONE ? record->resource : last;
    }
    policies_each_resource(store, visit_rule, visiting);
}

/* Visits the targets of locks. A locked enforcement point might no longer be registered. */
static void visit_locked(const struct store *store, int kind, struct visiting *visiting)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_LOCK, i)) != NULL; i++) {
        struct lock lock;
        CHECK(lapse_is_ok(lock_decode(object->value, &lock, NULL)));
        if ((int)lock.kind == kind)
            visiting->visit(visiting->arg, lock.target);
    }
}

/* The ID of an enforcement point stays reserved for its owner after its last instance has ended. */
static void visit_points(const struct store *store, struct visiting *visiting)
{
    struct point point;
    const struct object *owner;
    for (uint32_t i = 0; store_point_at(store, i, &point); i++)
        visiting->visit(visiting->arg, point.id);
    for (uint32_t i = 0; (owner = object_at(&store->objects, OBJECT_POINT_OWNER, i)) != NULL; i++)
        visiting->visit(visiting->arg, owner->name);
}

void store_each_name(const struct store *store, int kind, store_name_cb visit, void *arg)
{
    struct visiting visiting = {visit, arg};
    visit_locked(store, kind, &visiting);
    if (kind == LOCK_RESOURCE)
        visit_resources(store, &visiting);
    else if (kind == LOCK_SUBJECT)
        visit_people(store, &visiting);
    else
        visit_points(store, &visiting);
}
