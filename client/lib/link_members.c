/* Which nodes the link connects to, and which ones it trusts. The rules are in docs/concepts/failover.md.
 *
 * The endpoints are the configured seeds and the addresses that the members advertise. A plain client requests the
 * membership on each new connection. A guard receives it on its stream, and trusts a node that it does not know only
 * after a poll: it requests the membership from all endpoints, and accepts the response of a known member, or one on
 * which a majority of its seeds agree. */
#include "client/lib/link_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/sha256.h"

#define REQUEST_TIMEOUT_MS 5000
/* Interval at which a plain client with an open call, such as a watch, requests the membership again. */
#define REFRESH_MS 60000

/* --- Endpoints ---------------------------------------------------------------------------------------------------- */

void link_endpoint_unref(struct link_endpoint *endpoint)
{
    if (endpoint != NULL && --endpoint->references == 0)
        free(endpoint);
}

static bool is_advertised(const struct client_link *link, const struct link_endpoint *endpoint)
{
    for (uint32_t i = 0; i < link->membership.n_nodes; i++)
        if (strcmp(link->membership.nodes[i].endpoint, endpoint->text) == 0)
            return true;
    return false;
}

static struct link_endpoint *find_endpoint(const struct client_link *link, const char *text)
{
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (strcmp(link->endpoints[i]->text, text) == 0)
            return link->endpoints[i];
    return NULL;
}

bool link_is_candidate(const struct client_link *link, const struct link_endpoint *endpoint)
{
    if (!endpoint->is_fallback || endpoint->node == 0)
        return true;
    for (uint32_t i = 0; endpoint->is_seed && i < link->n_endpoints; i++) {
        const struct link_endpoint *other = link->endpoints[i];
        if (!other->is_seed && !other->is_fallback && endpoint_is_unreachable(other))
            return true;
    }
    return false;
}

/* Returns a hash of the configured endpoints that does not depend on their order. */
static uint64_t hash_seeds(const struct client_link *link)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < link->n_endpoints; i++) {
        const struct slice text = slice_str(link->endpoints[i]->text);
        uint8_t digest[SHA256_BYTES];
        uint64_t hash;
        sha256_of(&text, 1, digest);
        memcpy(&hash, digest, sizeof hash);
        sum += link->endpoints[i]->is_seed ? hash : 0;
    }
    return sum;
}

/* Makes the endpoints match the membership. Each member has one primary endpoint, so that a failed node costs only one
 * attempt per round even if it has two addresses. */
static void update_endpoints(struct client_link *link)
{
    const struct membership *membership = &link->membership;
    uint32_t n = 0;
    if (link->has_fixed_endpoints || membership->n_nodes == 0)
        return;
    for (uint32_t i = 0; i < link->n_endpoints; i++) {
        struct link_endpoint *endpoint = link->endpoints[i];
        endpoint->is_fallback = true;
        if (endpoint->is_seed || is_advertised(link, endpoint))
            link->endpoints[n++] = endpoint;
        else
            link_endpoint_unref(endpoint);
    }
    link->n_endpoints = n;
    for (const struct membership_node *node = membership->nodes; node < membership->nodes + membership->n_nodes;
         node++) {
        struct link_endpoint *advertised = find_endpoint(link, node->endpoint), *seed = find_endpoint(link, node->seed);
        if (advertised == NULL && lapse_is_ok(link_endpoint_add(link, slice_str(node->endpoint), false, NULL)))
            advertised = find_endpoint(link, node->endpoint);
        if (advertised != NULL)
            advertised->node = node->id;
        if (seed != NULL)
            seed->node = node->id;
        if (seed != NULL || advertised != NULL)
            (seed != NULL ? seed : advertised)->is_fallback = false;
    }
    link->next %= link->n_endpoints;
}

static void on_membership_changed(struct client_link *link)
{
    update_endpoints(link);
    link_standby_schedule(link);
    if (link->membership_file != NULL)
        membership_save(link->membership_file, &link->membership);
}

/* Records that a seed (a configured endpoint) leads to a member. The seed is known to be reachable from this client, so
 * it replaces the advertised address, which may be unreachable behind NAT or a load balancer. Returns whether the
 * membership has changed. */
static bool record_seed(struct client_link *link, const struct link_endpoint *endpoint, uint64_t node_id)
{
    struct membership_node *node = membership_find(&link->membership, node_id);
    if (node == NULL || !endpoint->is_seed || !endpoint->is_fallback || link->has_fixed_endpoints)
        return false;
    const struct link_endpoint *earlier = find_endpoint(link, node->seed);
    if (earlier != NULL && !earlier->has_failed)
        return false;
    memcpy(node->seed, endpoint->text, sizeof node->seed);
    return true;
}

static void adopt_membership(struct client_link *link, const struct link_connection *source,
                             const struct membership *received)
{
    const uint64_t seeds_hash = hash_seeds(link);
    bool has_changed = membership_update(&link->membership, received);
    if (!link->has_fixed_endpoints && link->membership.seeds_hash != seeds_hash) {
        link->membership.seeds_hash = seeds_hash;
        has_changed = true;
    }
    if (has_changed)
        update_endpoints(link);
    if (record_seed(link, source->endpoint, source->node) || has_changed)
        on_membership_changed(link);
    link->handler.on_membership(link->arg);
}

void link_members_load(struct client_link *link)
{
    if (link->membership_file != NULL)
        membership_load(link->membership_file, &link->membership);
    /* If the configured endpoints have changed, they may belong to another cluster. The stored addresses are then not
     * used until a configured endpoint has responded. */
    if (link->membership.seeds_hash == hash_seeds(link))
        update_endpoints(link);
}

lapse_result link_apply_membership(struct link_connection *connection, struct slice bytes, struct lapse_error *error)
{
    struct membership received;
    if (!membership_decode(bytes, &received))
        return lapse_fail(error, LAPSE_INTERNAL, "the node sent a malformed member list");
    adopt_membership(connection->link, connection, &received);
    if (membership_is_removed(&connection->link->membership, connection->node))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "the node is not a member of the cluster");
    return lapse_ok();
}

const struct membership *link_membership(const struct client_link *link)
{
    return &link->membership;
}

void link_bind_cluster(struct client_link *link)
{
    link->is_bound = link->membership.n_nodes > 0;
}

const char *link_bound_cluster(const struct client_link *link)
{
    return link->is_bound ? link->membership.cluster : "";
}

static void reject_other_cluster(struct link_connection *connection, const struct membership *received)
{
    link_reject(connection,
                "the node belongs to another cluster (%s, not %s); correct the endpoints or their DNS records",
                received->cluster, connection->link->membership.cluster);
}

/* --- The request on a new connection ------------------------------------------------------------------------------ */

static void on_response(struct grpc_request *request, struct slice message)
{
    struct link_connection *connection = grpc_request_owner(request);
    struct client_link *link = connection->link;
    struct membership received;
    if (connection->closing || !membership_decode(message, &received))
        return;
    const bool is_same_cluster = strcmp(received.cluster, link->membership.cluster) == 0;
    /* An advertised address is valid in the cluster's own network. From this client's network, it may lead to another
     * cluster. */
    if (!connection->endpoint->is_seed && !is_same_cluster) {
        reject_other_cluster(connection, &received);
        return;
    }
    if (!link->confirms_nodes)
        adopt_membership(link, connection, &received);
    else if (is_same_cluster && record_seed(link, connection->endpoint, connection->node))
        on_membership_changed(link);
    if (membership_is_removed(&link->membership, connection->node))
        link_leave(connection);
    else if (!connection->is_verified)
        link_verified(connection);
}

static void on_request_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct link_connection *connection = grpc_request_owner(request);
    (void)sent;
    /* If the channel has closed, it reports the cause itself. */
    if (!connection->is_verified && grpc_channel_is_ready(connection->channel))
        link_reject(connection, "the node did not report its cluster: %s",
                    code == LAPSE_OK ? "invalid response" : message);
    link_call_ended(connection, true);
}

static void request_membership(struct link_connection *connection)
{
    static const struct grpc_request_handler handler = {on_response, on_request_end, NULL};
    if (lapse_is_ok(grpc_channel_call(connection->channel, MEMBERSHIP_LIST_PATH, NULL, slice_of(NULL, 0), false,
                                      REQUEST_TIMEOUT_MS, &handler, connection, NULL)))
        connection->calls++;
    else if (!connection->is_verified)
        link_reject(connection, "the node accepts no calls");
}

static void on_refresh(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (link_is_ready(link) && link->current->calls > 0)
        request_membership(link->current);
}

/* --- The poll of a guard ------------------------------------------------------------------------------------------ */

bool link_needs_poll(const struct client_link *link)
{
    return link->confirms_nodes && link->membership.n_nodes == 0 && link->n_seeds > 1;
}

/* Returns the number of distinct nodes at configured endpoints that have reported the same configuration as
 * `membership`. */
static uint32_t count_votes(const struct client_link *link, const struct membership *membership)
{
    uint32_t votes = 0;
    for (uint32_t i = 0; i < link->poll.n_votes; i++)
        votes += membership_agrees(&link->poll.votes[i].membership, membership);
    return votes;
}

static bool has_voted(const struct client_link *link, uint64_t node)
{
    for (uint32_t i = 0; i < link->poll.n_votes; i++)
        if (link->poll.votes[i].node == node)
            return true;
    return false;
}

/* Records the seeds whose votes agree with the membership that the poll has confirmed. */
static void record_voting_seeds(struct client_link *link)
{
    for (uint32_t i = 0; i < link->poll.n_votes; i++) {
        const struct link_vote *vote = &link->poll.votes[i];
        if (membership_agrees(&vote->membership, &link->membership) && record_seed(link, vote->seed, vote->node))
            on_membership_changed(link);
    }
}

static void on_poll_response(struct grpc_request *request, struct slice message)
{
    struct link_connection *connection = grpc_request_owner(request), *other;
    struct client_link *link = connection->link;
    struct link_poll *poll = &link->poll;
    struct membership received;
    if (connection->closing || !membership_decode(message, &received) ||
        membership_find(&received, connection->node) == NULL)
        return;
    if (link->is_bound && strcmp(received.cluster, link->membership.cluster) != 0) {
        reject_other_cluster(connection, &received);
        return;
    }
    bool is_trusted = membership_find(&link->membership, connection->node) != NULL &&
                      strcmp(received.cluster, link->membership.cluster) == 0;
    if (!is_trusted && connection->endpoint->is_seed && !has_voted(link, connection->node)) {
        poll->votes = mem_realloc(poll->votes, (poll->n_votes + 1) * sizeof *poll->votes);
        poll->votes[poll->n_votes++] = (struct link_vote){connection->node, connection->endpoint, received};
        const uint32_t votes = count_votes(link, &received);
        poll->most_votes = votes > poll->most_votes ? votes : poll->most_votes;
        is_trusted = votes > link->n_seeds / 2;
    }
    if (!is_trusted)
        return;
    poll->has_succeeded = true;
    adopt_membership(link, connection, &received);
    record_voting_seeds(link);
    TAILQ_FOREACH (other, &link->connections, entry)
        if (other->is_poll)
            link_retire(other);
}

static void on_poll_request_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct link_connection *connection = grpc_request_owner(request);
    (void)sent;
    if (code != LAPSE_OK && connection->fault.code == LAPSE_OK)
        (void)lapse_fail(&connection->fault, code, "%s", message);
    link_retire(connection);
}

static void finish_poll(struct client_link *link)
{
    const struct link_poll poll = link->poll;
    struct lapse_error error;
    free(poll.votes);
    link->poll = (struct link_poll){.finished_ms = clock_boot_ms()};
    if (link->closing || !poll.is_blocking)
        return;
    if (poll.has_succeeded) {
        link_want(link);
        return;
    }
    if (poll.most_votes == 0 && poll.error.code != LAPSE_OK)
        error = poll.error;
    else
        (void)lapse_fail(
            &error, LAPSE_UNAVAILABLE,
            "cannot confirm the cluster's membership: %u of %u configured endpoints agree, and %u must. %s",
            poll.most_votes, link->n_seeds, link->n_seeds / 2 + 1,
            poll.error.code != LAPSE_OK ? poll.error.message : "List each node once");
    link_round_failed(link, &error, poll.n_permanent_failures == link->n_endpoints);
}

static void record_poll_failure(struct client_link *link, const struct link_endpoint *endpoint,
                                const struct lapse_error *cause)
{
    link->poll.n_permanent_failures += link_is_permanent_failure(cause->code);
    (void)lapse_fail(&link->poll.error, cause->code, "%s: %s", endpoint->text, cause->message);
}

void link_poll_closed(struct link_connection *connection, const struct lapse_error *cause)
{
    struct client_link *link = connection->link;
    if (cause->code != LAPSE_OK)
        record_poll_failure(link, connection->endpoint, cause);
    if (--link->poll.n_open == 0)
        finish_poll(link);
}

void link_poll(struct client_link *link)
{
    if (link->poll.n_open > 0)
        return;
    link->poll.is_blocking = link_needs_poll(link);
    link_refresh(link);
    for (uint32_t i = 0; i < link->n_endpoints; i++) {
        struct link_connection *connection;
        struct lapse_error error;
        if (lapse_is_ok(link_connect(link, link->endpoints[i], false, &connection, &error))) {
            connection->is_poll = true;
            link->poll.n_open++;
        } else {
            record_poll_failure(link, link->endpoints[i], &error);
        }
    }
    if (link->poll.n_open == 0)
        finish_poll(link);
}

/* --- New connections ---------------------------------------------------------------------------------------------- */

void link_members_opened(struct link_connection *connection, const struct stream_peer *peer)
{
    static const struct grpc_request_handler poll_handler = {on_poll_response, on_poll_request_end, NULL};
    struct client_link *link = connection->link;
    const bool is_seed = connection->endpoint->is_seed;
    const uint64_t node = connection->node = connection->endpoint->node = spiffe_node_id(peer->principal);
    if (membership_is_removed(&link->membership, node)) {
        link_reject(connection, "node %" PRIu64 " was removed from the cluster", node);
    } else if (connection->is_poll) {
        if (!lapse_is_ok(grpc_channel_call(connection->channel, MEMBERSHIP_LIST_PATH, NULL,
                                           slice_str(MEMBERSHIP_LINEARIZABLE_REQUEST), false, REQUEST_TIMEOUT_MS,
                                           &poll_handler, connection, NULL)))
            link_reject(connection, "the node accepts no calls");
    } else if (link->confirms_nodes && membership_find(&link->membership, node) == NULL &&
               !(is_seed && link->n_seeds == 1)) {
        link_reject(connection,
                    "node %" PRIu64 " is not a known member of the cluster; it may belong to another cluster", node);
        if (clock_boot_ms() - link->poll.finished_ms >= link->backoff_max_ms)
            link_poll(link);
    } else {
        /* The membership response arrives before the responses to later calls, so even a short command stores the
         * membership. */
        /* A configured endpoint is trusted. An advertised endpoint must first show that it belongs to the same
         * cluster. A fallback seed must show the same before it becomes the primary endpoint of a member. */
        connection->is_verified = is_seed;
        if (!link->confirms_nodes || !is_seed || connection->endpoint->is_fallback)
            request_membership(connection);
        if (!link->confirms_nodes)
            CHECK(uv_timer_start(&link->refresh, on_refresh, REFRESH_MS, REFRESH_MS) == 0);
        if (is_seed)
            link_verified(connection);
    }
}
