/* The membership that clients learn (docs/concepts/failover.md): the applied Raft configuration, with the client
 * endpoint that each member has advertised on its peer connection. */
#include <stdio.h>

#include "base/check.h"
#include "net/host_port.h"
#include "node/core/core_internal.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"

void core_advertised_endpoint(const struct config *config, char endpoint[HOST_PORT_SIZE])
{
    const struct host_port *address =
        config->advertise_client.host[0] != '\0' ? &config->advertise_client : &config->client;
    endpoint[0] = '\0';
    if (address->port != 0)
        host_port_format(address, endpoint);
}

/* Finds the endpoint at which clients reach a member. Returns false if the member has not advertised one yet. A node
 * that listens on all addresses is reached at the host of its peer address. */
static bool find_client_endpoint(const struct core *core, const struct replica_member *member, struct host_port *client)
{
    struct host_port peer;
    if (!lapse_is_ok(host_port_parse(peers_client_endpoint(core->peers, member->id), client, NULL)) ||
        !lapse_is_ok(host_port_parse(member->address, &peer, NULL)))
        return false;
    if (host_is_wildcard(client->host))
        memcpy(client->host, peer.host, sizeof client->host);
    return true;
}

static void fill_member(const struct core *core, const struct replica_member *member, lapse_v1_Member *out)
{
    struct host_port client;
    _Static_assert(sizeof out->endpoint >= HOST_PORT_SIZE, "an endpoint fits");
    out->id = member->id;
    if (find_client_endpoint(core, member, &client))
        host_port_format(&client, out->endpoint);
}

struct slice core_list_login_addresses(struct core_call *call)
{
    const struct replica_member *members = NULL;
    uint32_t n = replica_members(call->core->replica, &members);
    char *list = (char *)core_call_alloc(call, n * HOST_PORT_SIZE + 1);
    size_t len = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct host_port address;
        uint16_t port = peers_login_port(call->core->peers, members[i].id);
        if (port == 0 || !find_client_endpoint(call->core, &members[i], &address))
            continue;
        address.port = port;
        if (len > 0)
            list[len++] = ',';
        host_port_format(&address, list + len);
        len += strlen(list + len);
    }
    return slice_of(list, len);
}

bool core_is_committed_member(const struct core *core, uint64_t id, const char *address)
{
    struct members members;
    uint64_t index;
    if (!lapse_is_ok(members_decode(replica_configuration(core->replica, &index), &members, NULL)))
        return false;
    const struct replica_member *member = members_find(&members, id);
    return member != NULL && (address == NULL || strcmp(member->address, address) == 0);
}

void core_membership_publish(struct core *core)
{
    uint64_t index;
    const struct slice configuration = replica_configuration(core->replica, &index);
    const uint64_t epoch = store_epoch(replica_store(core->replica));
    if (epoch == 0 || core->cluster[0] == '\0' || core->closing ||
        (core->membership.is_current && index == core->membership.index && epoch == core->membership.epoch))
        return;
    struct members members;
    if (!lapse_is_ok(members_decode(configuration, &members, NULL)))
        return; /* A new node has no configuration yet. */
    core->membership.is_current = true;
    core->membership.index = index;
    core->membership.epoch = epoch;

    lapse_v1_Membership message = {.epoch = epoch, .index = index, .members_count = (pb_size_t)members.n};
    struct core_membership next = {.version = core->membership.published.version + 1, .n_ids = members.n};
    struct buf bytes;
    (void)snprintf(message.cluster, sizeof message.cluster, "%s", core->cluster);
    for (uint32_t i = 0; i < members.n; i++) {
        fill_member(core, &members.list[i], &message.members[i]);
        next.ids[i] = members.list[i].id;
    }
    _Static_assert(sizeof next.encoded >= lapse_v1_Membership_size, "the message fits");
    buf_init(&bytes, sizeof next.encoded);
    CHECK(lapse_is_ok(proto_encode(lapse_v1_Membership_fields, &message, &bytes)));
    if (!slice_equal(buf_slice(&bytes), core_membership_bytes(&core->membership.published))) {
        memcpy(next.encoded, bytes.data, next.len = bytes.len);
        CHECK(pthread_mutex_lock(&core->membership.lock) == 0);
        core->membership.published = next;
        atomic_store(&core->membership.version, next.version);
        CHECK(pthread_mutex_unlock(&core->membership.lock) == 0);
    }
    buf_free(&bytes);
}

void core_membership_copy(struct core *core, struct core_membership *copy)
{
    if (atomic_load(&core->membership.version) == copy->version)
        return;
    CHECK(pthread_mutex_lock(&core->membership.lock) == 0);
    *copy = core->membership.published;
    CHECK(pthread_mutex_unlock(&core->membership.lock) == 0);
}

void core_membership_list(struct core_call *call)
{
    core_membership_publish(call->core);
    const struct slice bytes = core_membership_bytes(&call->core->membership.published);
    if (bytes.len == 0)
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node has not joined a cluster yet; retry at another node");
    else
        core_call_finish(call, buf_append(&call->response, bytes.data, bytes.len));
}
