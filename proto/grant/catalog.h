/* What an enforcement point serves (lapse.v1.Catalog), and which catalogs are accepted. Pure. */
#ifndef LAPSE_PROTO_GRANT_CATALOG_H
#define LAPSE_PROTO_GRANT_CATALOG_H

#include "base/bytes.h"
#include "base/limits.h"

/* The members are explained in the schema; slices are borrowed. */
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

/* Strict, as lock_decode. INVALID_ARGUMENT names the member. */
lapse_result catalog_decode(struct slice bytes, struct catalog *catalog, struct lapse_error *error) LAPSE_MUST_USE;

#endif
