#include "proto/grant/catalog.h"

#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

lapse_result catalog_decode(struct slice bytes, struct catalog *out, struct lapse_error *error)
{
    struct catalog catalog = {0};
    if (!catalog_read(bytes, &catalog))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "catalog: a field is unknown, empty, out of order or too long; see lapse.v1.Catalog");
    lapse_result result = point_id_validate(catalog.point, error);
    for (uint32_t i = 0; i < catalog.n_entries && lapse_is_ok(result); i++) {
        const struct catalog_entry *entry = &catalog.entries[i];
        result = entry->n_actions > 0
                     ? resource_validate(entry->resource, false, error)
                     : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "actions is empty; specify at least one action");
        for (uint32_t a = 0; a < entry->n_actions && lapse_is_ok(result); a++)
            result = action_validate(entry->actions[a], error);
    }
    if (lapse_is_ok(result))
        *out = catalog;
    return result;
}
