/* Who owns a point's id while no instance of it is registered: the principal that registered it last. So nobody takes
 * the place of a database's proxy while it restarts.
 *
 *   REGISTER --> owned --no instance for LIMIT_POINT_OWNED_MS, or the owner isn't an enforcement point any more--> free */
#include "base/check.h"
#include "proto/policy/policy.h"
#include "store/enforcement/apply_points.h"
#include "store/enforcement/limits.h"
#include "store/changes/governance.h"
#include "store/limits.h"

bool point_owner_allows(const struct store *store, struct slice id, struct slice principal)
{
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, id);
    return owner == NULL || slice_equal(owner->value, principal) ||
           (store_roles_of(store, owner->value) & ROLE_ENFORCER) == 0;
}

/* --- two lists by principal, then by the time when they are due: all owners, and those of ids without an instance -- */

static const struct object *owner_of(uint64_t value)
{
    return (const struct object *)(uintptr_t)value;
}

static bool is_before(uint64_t value, const void *key)
{
    const struct object *a = owner_of(value), *b = key;
    int order = slice_compare(a->value, b->value);
    if (order != 0)
        return order < 0;
    return a->due_ms != b->due_ms ? a->due_ms < b->due_ms : slice_compare(a->name, b->name) < 0;
}

static void set_listed(struct order *list, const struct object *owner, bool is_in)
{
    uint32_t place = order_place(list, is_before, owner);
    bool was_in = place < list->n && owner_of(order_at(list, place)) == owner;
    if (is_in && !was_in)
        order_insert(list, place, (uintptr_t)owner);
    else if (was_in && !is_in)
        order_remove(list, place);
}

static void on_put(struct store *store, const struct object *owner)
{
    set_listed(&store->points.owners, owner, true);
    set_listed(&store->points.idle_owners, owner, !points_has_registered(store, owner->name));
}

static void on_remove(struct store *store, const struct object *owner)
{
    set_listed(&store->points.owners, owner, false);
    set_listed(&store->points.idle_owners, owner, false);
}

void point_owner_follow(struct store *store, struct slice id)
{
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, id);
    if (owner != NULL)
        set_listed(&store->points.idle_owners, owner, !points_has_registered(store, id));
}

bool point_owners_have_catalogs(const struct store *store, struct slice member)
{
    const struct order *owners = &store->points.owners;
    const struct slice stem = slice_of(member.data, member.len - (member.data[member.len - 1] == '*'));
    uint32_t first = order_place(owners, is_before, &(struct object){.value = stem}), i = first;
    for (; i < owners->n && principal_matches(member, owner_of(order_at(owners, i))->value); i++)
        if (object_find(&store->objects, OBJECT_CATALOG, owner_of(order_at(owners, i))->name) == NULL)
            return false;
    return i > first;
}

/* --- changes ------------------------------------------------------------------------------------------------------ */

static void set_free(struct store *store, const struct object *owner)
{
    catalogs_forget(store, owner->name);
    on_remove(store, owner);
    object_remove(&store->objects, &store->sum, OBJECT_POINT_OWNER, owner->name);
}

/* Of a principal's ids without an instance, the one that was registered longest ago makes way. */
static bool make_room(struct store *store, struct slice principal)
{
    const struct order *idle = &store->points.idle_owners;
    uint32_t first = order_place(idle, is_before, &(struct object){.value = principal, .due_ms = 0});
    uint32_t end = order_place(idle, is_before, &(struct object){.value = principal, .due_ms = INT64_MAX});
    if (end - first >= LIMIT_POINT_OWNERS_PER_PRINCIPAL)
        set_free(store, owner_of(order_at(idle, first)));
    return store->objects.kinds[OBJECT_POINT_OWNER].n < LIMIT_POINT_OWNERS;
}

void point_owner_keep(struct apply *apply, struct slice id, struct slice principal)
{
    struct store *store = apply->store;
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, id);
    if (owner != NULL && !slice_equal(owner->value, principal))
        catalogs_forget(store, id);
    if (owner != NULL || make_room(store, principal))
        governance_touch(store,
                         &(struct object){OBJECT_POINT_OWNER, id, principal, apply->now_ms + LIMIT_POINT_OWNED_MS});
}

void point_owner_left(struct apply *apply, struct slice id)
{
    const struct object_table *objects = &apply->store->objects;
    if (object_find(objects, OBJECT_CATALOG, id) != NULL)
        point_owner_keep(apply, id, object_find(objects, OBJECT_POINT_OWNER, id)->value);
}

/* --- the module --------------------------------------------------------------------------------------------------- */

static const char *check(const struct store *store, const struct object *object)
{
    (void)store;
    return object->name.len > 0 && object->name.len <= LIMIT_POINT_ID && object->due_ms > 0 &&
                   lapse_is_ok(principal_validate(object->value, "principal", NULL))
               ? NULL
               : "bad owner of a point's id";
}

static void due(struct apply *apply, const struct object *object)
{
    struct store *store = apply->store;
    if (points_has_registered(store, object->name))
        governance_touch(store, &(struct object){OBJECT_POINT_OWNER, object->name, object->value,
                                                 apply->now_ms + LIMIT_POINT_OWNED_MS});
    else
        set_free(store, object);
}

const struct object_module point_owner_module = {.check = check, .on_put = on_put, .on_remove = on_remove, .due = due};
