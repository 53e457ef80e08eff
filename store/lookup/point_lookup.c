#include "store/lookup/point_lookup.h"

bool points_is_registered(const struct store *store, uint32_t item)
{
    return item != 0 && point_is_registered(points_at(&store->points, item));
}

bool points_has_registered(const struct store *store, struct slice id)
{
    const struct points *points = &store->points;
    uint8_t *const *chunks = store->strings.chunks;
    return points_with_id(points, chunks, id, points_upper_bound(points, chunks, id, 0)) != 0;
}

lapse_result points_find_reporter(struct apply *apply, uint32_t *point)
{
    const struct store *store = apply->store;
    const struct random_id instance = command_get_instance(apply->command);
    *point = points_find(&store->points, &instance);
    if (!points_is_registered(store, *point))
        return lapse_fail(
            apply_error(apply), LAPSE_ABORTED,
            "this enforcement point instance is not registered; register a new instance and send the report again");
    if (!slice_equal(store_string(store, points_at(&store->points, *point)->principal), apply->command->principal))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "another principal registered this enforcement point instance, and only that principal may "
                          "report its sessions");
    return lapse_ok();
}

const struct object *point_owner_of(uint64_t value)
{
    return (const struct object *)(uintptr_t)value;
}

bool point_owner_is_before(uint64_t value, const void *key)
{
    const struct object *a = point_owner_of(value), *b = key;
    int order = slice_compare(a->value, b->value);
    if (order != 0)
        return order < 0;
    return a->due_ms != b->due_ms ? a->due_ms < b->due_ms : slice_compare(a->name, b->name) < 0;
}

static void set_listed(struct sorted_list *list, const struct object *owner, bool is_in)
{
    uint32_t position = sorted_list_lower_bound(list, point_owner_is_before, owner);
    bool was_in = position < list->n && point_owner_of(sorted_list_at(list, position)) == owner;
    if (is_in && !was_in)
        sorted_list_insert(list, position, (uintptr_t)owner);
    else if (was_in && !is_in)
        sorted_list_remove(list, position);
}

void point_owner_index_add(struct store *store, const struct object *owner)
{
    set_listed(&store->points.owners, owner, true);
    set_listed(&store->points.idle_owners, owner, !points_has_registered(store, owner->name));
}

void point_owner_index_remove(struct store *store, const struct object *owner)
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
    const struct sorted_list *owners = &store->points.owners;
    const struct slice stem = slice_of(member.data, member.len - pattern_is_prefix(member));
    uint32_t first = sorted_list_lower_bound(owners, point_owner_is_before, &(struct object){.value = stem}), i = first;
    for (; i < owners->n && principal_matches(member, point_owner_of(sorted_list_at(owners, i))->value); i++)
        if (object_find(&store->objects, OBJECT_CATALOG, point_owner_of(sorted_list_at(owners, i))->name) == NULL)
            return false;
    return i > first;
}
