/* Sends the cluster the catalog of resources that a proxy serves (docs/design/enforcement.md#catalogs).
 * Access decisions never wait for it.
 *
 *   due --the guard is deciding--> sent --accepted--> stored --a reload, or the guard stops deciding--> due
 *    ^------rejected, then a delay---'
 *
 * All functions run on the point's loop. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_CATALOG_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_CATALOG_H

#include <stdatomic.h>

#include "client/integrations/proxy/config.h"
#include "client/point/point.h"
#include "client/rpc.h"

/* Zero-initialize it. */
struct catalog_sender {
    bool is_sent;                /* The catalog has been or is being sent. */
    int64_t again_ms;            /* Boot time before which no retry starts. */
    struct lapse_client *client; /* Set while a request is in flight. */
    /* The cluster has responded. The client's thread sets this member after it has written `outcome`. */
    atomic_bool responded;
    struct lapse_error outcome;
    enum lapse_code logged; /* The last result, so that a recurring failure is logged once. */
};

/* Sends the catalog of `config` if it is due. Call it a few times per second. */
void catalog_sender_tick(struct catalog_sender *sender, struct enforcement_point *point,
                         const struct proxy_config *config);
/* Makes the catalog due. Call it when the settings may have changed. */
void catalog_sender_reset(struct catalog_sender *sender);
/* Cancels a request that is in flight. */
void catalog_sender_close(struct catalog_sender *sender);

#endif
