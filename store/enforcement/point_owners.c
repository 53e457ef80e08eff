/* While no instance is registered, an enforcement point's ID belongs to the principal that registered it last. Another
 * principal therefore cannot take over the ID of a database proxy while that proxy restarts.
 *
 *   REGISTER_POINT --> owned --no instance for LIMIT_POINT_OWNED_MS, or the owner loses the role enforcer--> free
 */
#include "store/enforcement/point_owners.h"

#include "store/enforcement/catalogs.h"
#include "store/enforcement/exposures.h"
#include "store/enforcement/limits.h"
#include "store/lookup/point_lookup.h"

bool point_owner_allows(const struct store *store, struct slice id, struct slice principal)
{
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, id);
    return owner == NULL || slice_equal(owner->value, principal) ||
           (store_roles_of(store, owner->value) & ROLE_ENFORCER) == 0;
}

struct slice point_owner_find(const struct store *store, struct slice id)
{
    const struct points *points = &store->points;
    uint8_t *const *chunks = store->strings.chunks;
    const uint32_t item = points_with_id(points, chunks, id, points_upper_bound(points, chunks, id, 0));
    if (item != 0)
        return store_string(store, points_at(points, item)->principal);
    const struct exposure *exposure;
    for (uint32_t i = 0; (exposure = exposure_at(store, i)) != NULL; i++)
        if (slice_equal(exposure->point, id))
            return exposure->principal;
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, id);
    return owner == NULL ? (struct slice){0} : owner->value;
}

/* --- Changes ------------------------------------------------------------------------------------------------------ */

static void release_id(struct store *store, const struct object *owner)
{
    catalogs_forget(store, owner->name);
    point_owner_index_remove(store, owner);
    object_remove(&store->objects, &store->digest, OBJECT_POINT_OWNER, owner->name);
}

/* Returns true if another ID can be reserved. If the principal is at its limit, its oldest ID without an instance is
 * released first. */
static bool free_capacity(struct store *store, struct slice principal)
{
    const struct sorted_list *idle = &store->points.idle_owners;
    uint32_t first =
        sorted_list_lower_bound(idle, point_owner_is_before, &(struct object){.value = principal, .due_ms = 0});
    uint32_t end =
        sorted_list_lower_bound(idle, point_owner_is_before, &(struct object){.value = principal, .due_ms = INT64_MAX});
    if (end - first >= LIMIT_POINT_OWNERS_PER_PRINCIPAL)
        release_id(store, point_owner_of(sorted_list_at(idle, first)));
    return store->objects.kinds[OBJECT_POINT_OWNER].n < LIMIT_POINT_OWNERS;
}

void point_owner_reserve(struct apply *apply, struct slice id, struct slice principal)
{
    struct store *store = apply->store;
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, id);
    if (owner != NULL && !slice_equal(owner->value, principal))
        catalogs_forget(store, id);
    if (owner != NULL || free_capacity(store, principal))
        objects_write(store, &(struct object){OBJECT_POINT_OWNER, id, principal, apply->now_ms + LIMIT_POINT_OWNED_MS});
}

void point_owner_left(struct apply *apply, struct slice id)
{
    const struct object_table *objects = &apply->store->objects;
    if (object_find(objects, OBJECT_CATALOG, id) != NULL)
        point_owner_reserve(apply, id, object_find(objects, OBJECT_POINT_OWNER, id)->value);
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_owner(const struct store *store, const struct object *object)
{
    (void)store;
    return object->name.len > 0 && object->name.len <= LIMIT_POINT_ID && object->due_ms > 0 &&
                   lapse_is_ok(principal_validate(object->value, "principal", NULL))
               ? NULL
               : "invalid owner of an enforcement point ID";
}

static void expire_owner(struct apply *apply, const struct object *object)
{
    struct store *store = apply->store;
    if (points_has_registered(store, object->name))
        objects_write(store, &(struct object){OBJECT_POINT_OWNER, object->name, object->value,
                                              apply->now_ms + LIMIT_POINT_OWNED_MS});
    else
        release_id(store, object);
}

const struct object_module point_owner_module = {.check = check_owner, .due = expire_owner};
