/* Sends the cluster the catalog of resources that a proxy or provisioner serves (docs/design/enforcement.md#catalogs).
 * Access decisions never wait for it.
 *
 *   due --the guard is deciding--> sent --accepted--> stored --a reload, or the guard stops deciding--> due
 *    ^------rejected, then a delay---'
 *
 * All functions run on the point's loop. */
#ifndef LAPSE_CLIENT_POINT_CATALOG_H
#define LAPSE_CLIENT_POINT_CATALOG_H

#include <stdatomic.h>

#include "client/point/databases.h"
#include "client/rpc.h"

/* A catalog under construction. It borrows all strings and must not be copied. */
struct point_catalog {
    struct lapse_catalog catalog;
    struct lapse_catalog_entry entries[LIMIT_CATALOG_ENTRIES];
    const char *actions[LIMIT_CATALOG_ENTRIES][LIMIT_CATALOG_ACTIONS];
};
void point_catalog_add(struct point_catalog *catalog, const char *resource, const struct database_role *roles,
                       uint32_t n_roles);

/* Zero-initialize it. */
struct catalog_sender {
    bool is_sent;     /* The catalog has been or is being sent. Clear this when the catalog may have changed. */
    int64_t again_ms; /* Boot time before which no retry starts. */
    struct lapse_client *client; /* Set while a request is in flight. */
    /* The cluster has responded. The client's thread sets this member after it has written `outcome`. */
    atomic_bool responded;
    struct lapse_error outcome;
    enum lapse_code logged; /* The last result, so that a recurring failure is logged once. */
};

struct enforcement_point;
/* Sends the catalog if it is due. Call it a few times per second. */
void catalog_sender_tick(struct enforcement_point *point, bool deciding);

#endif
