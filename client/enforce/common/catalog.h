/* Tells the cluster what a proxy or a provisioner serves (docs/design/enforcement.md#catalogs). Nothing waits for that:
 * a point decides without it.
 *
 *   due --the guard decides--> sent --accepted--> told --a reload, or the guard stops deciding--> due
 *    ^----------refused, and a pause----'
 *
 * All on the point's loop. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_CATALOG_H
#define LAPSE_CLIENT_ENFORCE_COMMON_CATALOG_H

#include <stdatomic.h>

#include "client/enforce/common/databases.h"
#include "client/rpc.h"

/* A catalog that is being put together; it borrows all texts, and must not be copied. */
struct point_catalog {
    struct lapse_catalog catalog;
    struct lapse_catalog_entry entries[LIMIT_CATALOG_ENTRIES];
    const char *actions[LIMIT_CATALOG_ENTRIES][LIMIT_CATALOG_ACTIONS];
};
void point_catalog_add(struct point_catalog *catalog, const char *resource, const struct database_role *roles,
                       uint32_t n_roles);

/* All zero at first. */
struct catalog_sender {
    bool told;                   /* or is being told; clear it when the catalog may have changed */
    int64_t again_ms;            /* not before; boot time */
    struct lapse_client *client; /* while a call is under way */
    atomic_bool answered;        /* by the client's thread, when it has written `outcome` */
    struct lapse_error outcome;
    enum lapse_code logged; /* the same failure is logged once */
};

struct point;
/* To be called a few times a second. */
void catalog_sender_tick(struct point *point, bool deciding);

#endif
