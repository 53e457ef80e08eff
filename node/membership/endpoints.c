#include "node/membership/endpoints.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "net/host_port.h"
#include "node/context/context.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"

struct endpoints {
    const struct core_context *context;
    uint64_t epoch, index; /* Epoch and log index of the Raft configuration that was published last. */
    bool is_current;       /* Cleared when a peer may have advertised another endpoint. */
    pthread_mutex_t lock;  /* Other threads hold it to read `published`. */
    _Atomic(uint64_t) version;
    struct core_membership published;
};

struct endpoints *endpoints_new(const struct core_context *context)
{
    struct endpoints *endpoints = mem_calloc(1, sizeof *endpoints);
    endpoints->context = context;
    return endpoints;
}

void endpoints_free(struct endpoints *endpoints)
{
    free(endpoints);
}

/* Finds the endpoint at which clients reach a member. Returns false if the member has not advertised one yet. A node
 * that listens on all addresses is reached at the host of its peer address. */
static bool find_client_endpoint(const struct endpoints *endpoints, const struct replica_member *member,
                                 struct host_port *client)
{
    struct host_port peer;
    if (!lapse_is_ok(host_port_parse(peers_client_endpoint(endpoints->context->peers, member->id), client, NULL)) ||
        !lapse_is_ok(host_port_parse(member->address, &peer, NULL)))
        return false;
    if (host_is_wildcard(client->host))
        memcpy(client->host, peer.host, sizeof client->host);
    return true;
}

static void fill_member(const struct endpoints *endpoints, const struct replica_member *member, lapse_v1_Member *out)
{
    struct host_port client;
    _Static_assert(sizeof out->endpoint >= HOST_PORT_SIZE, "an endpoint fits");
    out->id = member->id;
    if (find_client_endpoint(endpoints, member, &client))
        host_port_format(&client, out->endpoint);
}

struct slice endpoints_list_login_addresses(const struct endpoints *endpoints, char *list)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(endpoints->context->replica, &members);
    size_t len = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct host_port address;
        uint16_t port = peers_login_port(endpoints->context->peers, members[i].id);
        if (port == 0 || !find_client_endpoint(endpoints, &members[i], &address))
            continue;
        address.port = port;
        if (len > 0)
            list[len++] = ',';
        host_port_format(&address, list + len);
        len += strlen(list + len);
    }
    return slice_of(list, len);
}

void endpoints_invalidate(struct endpoints *endpoints)
{
    endpoints->is_current = false;
}

void endpoints_publish(struct endpoints *endpoints)
{
    const struct core_context *context = endpoints->context;
    uint64_t index;
    const struct slice configuration = replica_configuration(context->replica, &index);
    const uint64_t epoch = store_epoch(context_store(context));
    if (epoch == 0 || context->cluster[0] == '\0' || context->is_closing ||
        (endpoints->is_current && index == endpoints->index && epoch == endpoints->epoch))
        return;
    struct members members;
    if (!lapse_is_ok(members_decode(configuration, &members, NULL)))
        return; /* A new node has no configuration yet. */
    endpoints->is_current = true;
    endpoints->index = index;
    endpoints->epoch = epoch;

    lapse_v1_Membership message = {.epoch = epoch, .index = index, .members_count = (pb_size_t)members.n};
    struct core_membership next = {.version = endpoints->published.version + 1, .n_ids = members.n};
    struct buf bytes;
    (void)snprintf(message.cluster, sizeof message.cluster, "%s", context->cluster);
    for (uint32_t i = 0; i < members.n; i++) {
        fill_member(endpoints, &members.list[i], &message.members[i]);
        next.ids[i] = members.list[i].id;
    }
    _Static_assert(sizeof next.encoded >= lapse_v1_Membership_size, "the message fits");
    buf_init(&bytes, sizeof next.encoded);
    CHECK(lapse_is_ok(proto_encode(lapse_v1_Membership_fields, &message, &bytes)));
    if (!slice_equal(buf_slice(&bytes), core_membership_bytes(&endpoints->published))) {
        memcpy(next.encoded, bytes.data, next.len = bytes.len);
        CHECK(pthread_mutex_lock(&endpoints->lock) == 0);
        endpoints->published = next;
        atomic_store(&endpoints->version, next.version);
        CHECK(pthread_mutex_unlock(&endpoints->lock) == 0);
    }
    buf_free(&bytes);
}

struct slice endpoints_get_encoded(const struct endpoints *endpoints)
{
    return core_membership_bytes(&endpoints->published);
}

void endpoints_copy(struct endpoints *endpoints, struct core_membership *copy)
{
    if (atomic_load(&endpoints->version) == copy->version)
        return;
    CHECK(pthread_mutex_lock(&endpoints->lock) == 0);
    *copy = endpoints->published;
    CHECK(pthread_mutex_unlock(&endpoints->lock) == 0);
}
