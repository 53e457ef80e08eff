/* The membership that clients learn (docs/concepts/failover.md): the applied Raft configuration, with the client
 * endpoint that each member has advertised on its peer connection. The functions run on the core loop, unless a
 * comment allows any thread. */
#ifndef LAPSE_NODE_MEMBERSHIP_ENDPOINTS_H
#define LAPSE_NODE_MEMBERSHIP_ENDPOINTS_H

#include "base/bytes.h"
#include "base/limits.h"
#include "net/host_port.h"

struct core_context;
struct endpoints;

/* The cluster's membership, as this node has applied it. */
struct core_membership {
    uint64_t version; /* Increases with each change in this process; 0: the node has no configuration yet. */
    uint64_t ids[LIMIT_PEERS];
    uint32_t n_ids;
    uint8_t encoded[3072]; /* A lapse.v1.Membership. */
    size_t len;
};
static inline struct slice core_membership_bytes(const struct core_membership *membership)
{
    return slice_of(membership->encoded, membership->len);
}

struct endpoints *endpoints_new(const struct core_context *context);
void endpoints_free(struct endpoints *endpoints);
/* Makes the next endpoints_publish read the endpoints again, because a peer may have advertised another one. */
void endpoints_invalidate(struct endpoints *endpoints);
/* Publishes the membership, if it has changed. */
void endpoints_publish(struct endpoints *endpoints);
/* Returns the published lapse.v1.Membership, or an empty slice. It is valid until the next endpoints_publish. */
struct slice endpoints_get_encoded(const struct endpoints *endpoints);
/* Brings `copy`, which starts zeroed, up to date. Any thread. It takes no lock unless the membership has changed. */
void endpoints_copy(struct endpoints *endpoints, struct core_membership *copy);
/* Writes the addresses of the members' login ports into `list`, separated by commas, and returns them. Each address has
 * the host of the member's client endpoint. `list` needs HOST_PORT_SIZE bytes for each member. */
struct slice endpoints_list_login_addresses(const struct endpoints *endpoints, char *list);

#endif
