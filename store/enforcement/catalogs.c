/* Catalogs: the resources that each enforcement point reports to serve. No decision of the store depends on a catalog,
 * so changes emit no event. store/operations/offers.c reads the catalogs.
 *
 *   SET_CATALOG --> stored under the point's ID, across restarts --ID is released or reassigned--> removed
 *
 * point_owners.c releases and reassigns the IDs of enforcement points. */
#include "store/enforcement/catalogs.h"

#include "proto/grant/catalog.h"
#include "store/enforcement/limits.h"
#include "store/lookup/point_lookup.h"

/* Checks the limits on catalogs. At a limit, one of the caller's own catalogs is evicted: `*former` is set to the owner
 * object of the ID that has been without an instance the longest. */
static lapse_result check_capacity(struct apply *apply, const struct object **former)
{
    const struct store *store = apply->store;
    const struct object *catalog, *oldest = NULL;
    uint32_t own = 0;
    for (uint32_t i = 0; (catalog = object_at(&store->objects, OBJECT_CATALOG, i)) != NULL; i++) {
        const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, catalog->name);
        if (!slice_equal(owner->value, apply->command->principal))
            continue;
        own++;
        if (!points_has_registered(store, owner->name) && (oldest == NULL || owner->due_ms < oldest->due_ms))
            oldest = owner;
    }
    if (own < LIMIT_CATALOGS_PER_PRINCIPAL && store->objects.kinds[OBJECT_CATALOG].n < LIMIT_CATALOGS)
        return lapse_ok();
    *former = oldest;
    return oldest != NULL ? lapse_ok()
                          : lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                                       "cannot store the catalog (the enforcement point's list of resources): the "
                                       "limit is %u catalogs in the cluster and %u for one principal",
                                       LIMIT_CATALOGS, LIMIT_CATALOGS_PER_PRINCIPAL);
}

lapse_result catalogs_validate(const struct command *command, struct lapse_error *error)
{
    struct catalog catalog;
    return catalog_decode(command->set_catalog.catalog, &catalog, error);
}

lapse_result catalogs_apply(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    struct catalog catalog;
    lapse_result result = catalog_decode(command->set_catalog.catalog, &catalog, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    const struct object *owner = object_find(&store->objects, OBJECT_POINT_OWNER, catalog.point);
    if (owner == NULL || !slice_equal(owner->value, command->principal))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "you have not registered the enforcement point %.*s; register it first",
                          TRUNCATED(catalog.point));
    for (uint32_t i = 0; i < catalog.n_entries; i++)
        if (!roles_guard_all(&store->roles, command->principal, catalog.entries[i].resource))
            return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                              "the caller's enforcer role does not cover %.*s; remove it from the catalog, or ask an "
                              "operator to extend the role",
                              TRUNCATED(catalog.entries[i].resource));
    const struct object *was = object_find(&store->objects, OBJECT_CATALOG, catalog.point), *former = NULL;
    /* An unchanged catalog, which is usual after a point restarts, needs no log entry. */
    if (was != NULL && slice_equal(was->value, command->set_catalog.catalog)) {
        apply->outcome->repeated = true;
        apply->outcome->revision = store->revision;
        return result;
    }
    if (was == NULL)
        result = check_capacity(apply, &former);
    if (!apply_acts(apply, result))
        return result;
    if (former != NULL)
        catalogs_forget(store, former->name);
    objects_write(
        store, &(struct object){.kind = OBJECT_CATALOG, .name = catalog.point, .value = command->set_catalog.catalog});
    return result;
}

void catalogs_forget(struct store *store, struct slice id)
{
    if (object_find(&store->objects, OBJECT_CATALOG, id) != NULL)
        object_remove(&store->objects, &store->digest, OBJECT_CATALOG, id);
}

static const char *check_catalog(const struct store *store, const struct object *object)
{
    struct catalog catalog;
    return object->due_ms == 0 && lapse_is_ok(catalog_decode(object->value, &catalog, NULL)) &&
                   slice_equal(catalog.point, object->name) &&
                   object_find(&store->objects, OBJECT_POINT_OWNER, object->name) != NULL
               ? NULL
               : "invalid catalog of an enforcement point";
}

const struct object_module catalog_module = {.check = check_catalog};
