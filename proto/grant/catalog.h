/* Decodes and validates the catalog of resources that an enforcement point serves (lapse.v1.Catalog). Has no state. */
#ifndef LAPSE_PROTO_GRANT_CATALOG_H
#define LAPSE_PROTO_GRANT_CATALOG_H

#include "base/bytes.h"
#include "base/limits.h"

/* The schema documents the members. Slices are borrowed. */
struct catalog_entry {
    struct slice resource;
    struct slice actions[LIMIT_CATALOG_ACTIONS];
    uint32_t n_actions;
};

struct catalog {
    struct slice point;
    struct catalog_entry entries[LIMIT_CATALOG_ENTRIES];
    uint32_t n_entries;
    bool connectable;
};

/* Decodes and validates a catalog, as strictly as lock_decode(). Returns INVALID_ARGUMENT and names the invalid
 * field. */
lapse_result catalog_decode(struct slice bytes, struct catalog *catalog, struct lapse_error *error) LAPSE_MUST_USE;

#endif
