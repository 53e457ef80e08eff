/* The standby connection, with which the link leaves a frozen or partitioned node quickly (docs/concepts/failover.md).
 *
 * A guard keeps one if its node requests it, and so does a client that revokes repeatedly. Any other client opens one
 * when a handshake or a call is slow; a watch is such a call. The standby connection becomes the current one in four
 * cases:
 *
 *   - Its node sends a hint that the current node is silent. The open calls are retried with their request IDs.
 *   - It opens while the handshake of the current connection is still incomplete.
 *   - It opens while a keepalive ping on a plain client's current connection is overdue. An overdue ping makes the
 *     client replace its standby connection, because one fault may have broken both connections.
 *   - The current connection fails.
 *
 * In a cluster of five nodes, the standby node may fail together with the current one. A plain client therefore hedges
 * a slow standby handshake (link_hedge.c), and uses a short keepalive on the standby connection.
 *
 * A node that is only slow causes no hint, so an overloaded cluster does not receive each call twice. */
#include "client/lib/link_internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/lib/codec.h"
#include "client/rpc.h"

#define STANDBY_PATH "/lapse.v1.Cluster/Standby"
/* A handshake or a call counts as slow after the connect timeout divided by this number (50 ms by default), plus
 * SLOW_ROUND_TRIPS round trips. */
#define SLOW_TIMEOUT_DIVISOR 20
#define SLOW_ROUND_TRIPS 4
/* Replaces SLOW_TIMEOUT_DIVISOR (10 ms by default) while a node has accepted the TCP connection but sent nothing, as a
 * frozen node does. */
#define SILENT_TIMEOUT_DIVISOR 100
/* The standby connection's backoff starts at the link's minimum backoff, and doubles up to this multiple of the link's
 * maximum backoff. */
#define BACKOFF_FACTOR_MAX 8
#define BACKOFF_DOUBLINGS_MAX 20
/* Backoff after a node has rejected the Cluster.Standby call for lack of capacity. */
#define REJECTED_BACKOFF_MS (10 * 60 * 1000)
/* A standby handshake or a keepalive ping is overdue after this multiple of the time at which it counts as slow. */
#define OVERDUE_FACTOR 5
/* After a move, a guard waits for the connect timeout divided by this number (500 ms by default) before it replaces its
 * standby connection. */
#define REPLACEMENT_TIMEOUT_DIVISOR 2
/* The smallest cluster that tolerates two failed nodes, and the divisor of the standby connection's keepalive there. */
#define TWO_FAILURES_NODES_MIN 5
#define KEEPALIVE_DIVISOR 2

static bool is_wanted(const struct client_link *link)
{
    const struct link_connection *current = link->current;
    if (current == NULL || !link_has_others(link))
        return false;
    if (link->confirms_nodes)
        return link->standby.window_ms != 0 && current->is_verified;
    return !current->is_verified || current->calls > 0 || link->standby.is_permanent;
}

/* Closes the standby connection without counting a failure. */
static void drop_standby(struct client_link *link)
{
    struct link_connection *connection = link->standby.connection;
    link->standby.connection = NULL;
    link->standby.call = NULL;
    if (connection != NULL)
        link_retire(connection);
}

void link_standby_release(struct client_link *link)
{
    if (!link->confirms_nodes)
        drop_standby(link);
}

/* --- Opening ------------------------------------------------------------------------------------------------------ */

static int64_t scale_timeout_ms(const struct client_link *link, uint32_t divisor)
{
    return link->connect_timeout_ms / divisor + SLOW_ROUND_TRIPS * link->current->endpoint->trip_us / 1000;
}

/* Returns the time after which a call on the current connection counts as slow. */
static int64_t slow_after_ms(const struct client_link *link)
{
    return scale_timeout_ms(link, SLOW_TIMEOUT_DIVISOR);
}

/* Returns the time until the handshake of the current connection counts as slow, or 0 if it does. The time starts when
 * TCP has connected. Before that, the round trip is unknown, and link_near.c already tries the other endpoints. */
static int64_t handshake_remaining_ms(const struct client_link *link)
{
    const struct link_connection *current = link->current;
    const struct stream *stream = grpc_channel_stream(current->channel);
    if (!current->is_connected || stream == NULL)
        return max_i64(scale_timeout_ms(link, SILENT_TIMEOUT_DIVISOR), 1);
    const uint32_t divisor = tls_stream_input_age_ms(stream) < 0 ? SILENT_TIMEOUT_DIVISOR : SLOW_TIMEOUT_DIVISOR;
    return max_i64(current->connected_ms + scale_timeout_ms(link, divisor) - clock_boot_ms(), 0);
}

static uint32_t overdue_after_ms(const struct client_link *link)
{
    return (uint32_t)(OVERDUE_FACTOR * slow_after_ms(link));
}

bool link_standby_is_missing(const struct client_link *link)
{
    return is_wanted(link) && (link->standby.connection == NULL || !link->standby.connection->is_verified);
}

void link_standby_replace(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    drop_standby(link);
    link->standby.connection = connection;
    link_standby_update(link);
}

static void hedge_standby(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (link_standby_is_missing(link))
        link_hedge(link, overdue_after_ms(link));
}

/* Returns whether the endpoint is a candidate that may lead to a node other than that of the current connection. */
static bool is_alternative(const struct client_link *link, const struct link_endpoint *endpoint)
{
    const struct link_endpoint *current = link->current->endpoint;
    return endpoint != current && (endpoint->node == 0 || endpoint->node != current->node) &&
           link_is_candidate(link, endpoint);
}

bool link_reaches_only_one_node(const struct client_link *link)
{
    /* Only the attempts to open a standby connection keep the state of the other endpoints up to date. */
    if (!link_is_ready(link) || link->membership.n_nodes < 2 || (link_has_others(link) && !is_wanted(link)))
        return false;
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (is_alternative(link, link->endpoints[i]) && !endpoint_is_unreachable(link->endpoints[i]))
            return false;
    return true;
}

/* Returns the endpoint for the standby connection, or NULL. It chooses the other node whose last failure is oldest, and
 * prefers a near node. */
static struct link_endpoint *choose_endpoint(const struct client_link *link)
{
    struct link_endpoint *best = NULL;
    for (uint32_t i = 0; i < link->n_endpoints; i++) {
        struct link_endpoint *endpoint = link->endpoints[i];
        if (is_alternative(link, endpoint) && (best == NULL || endpoint_is_better(endpoint, best)))
            best = endpoint;
    }
    return best;
}

static void back_off(struct client_link *link, struct link_endpoint *endpoint, int64_t least_ms)
{
    struct link_standby *standby = &link->standby;
    const int64_t most_ms = (int64_t)BACKOFF_FACTOR_MAX * link->backoff_max_ms;
    const int64_t backoff_ms = max_i64(min_i64((int64_t)link->backoff_min_ms << standby->failures, most_ms), least_ms);
    standby->failures += standby->failures < BACKOFF_DOUBLINGS_MAX;
    endpoint->failed_ms = clock_boot_ms();
    standby->not_before_ms = endpoint->failed_ms + link_jitter_ms((uint32_t)backoff_ms);
    link_standby_schedule(link);
}

static void open_standby(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (link->standby.connection != NULL || !is_wanted(link))
        return;
    if (!link->current->is_verified && handshake_remaining_ms(link) > 0) {
        link_standby_schedule(link);
        return;
    }
    struct link_endpoint *endpoint = choose_endpoint(link);
    if (endpoint == NULL)
        return;
    link_refresh(link);
    if (!lapse_is_ok(link_connect(link, endpoint, false, &link->standby.connection, NULL)))
        back_off(link, endpoint, 0);
    else if (!link->confirms_nodes)
        CHECK(uv_timer_start(timer, hedge_standby, overdue_after_ms(link), 0) == 0);
}

void link_standby_schedule(struct client_link *link)
{
    struct link_standby *standby = &link->standby;
    if (standby->connection != NULL || !is_wanted(link))
        return;
    const int64_t delay_ms = link->confirms_nodes         ? link_random_below(standby->window_ms)
                             : link->current->is_verified ? slow_after_ms(link)
                                                          : handshake_remaining_ms(link);
    const int64_t backoff_ms = max_i64(standby->not_before_ms - clock_boot_ms(), 0);
    CHECK(uv_timer_start(&standby->timer, open_standby, (uint64_t)(delay_ms + backoff_ms), 0) == 0);
}

void link_set_standby(struct client_link *link, uint32_t window_ms, const uint8_t instance[16])
{
    struct link_standby *standby = &link->standby;
    const bool has_changed = (window_ms == 0) != (standby->window_ms == 0) ||
                             memcmp(standby->instance, instance, sizeof standby->instance) != 0;
    standby->window_ms = window_ms;
    if (!has_changed)
        return;
    memcpy(standby->instance, instance, sizeof standby->instance);
    drop_standby(link);
    link_standby_schedule(link);
}

void link_keep_standby(struct client_link *link)
{
    if (link->confirms_nodes || link->standby.is_permanent)
        return;
    link->standby.is_permanent = true;
    link_standby_schedule(link);
}

void link_standby_fail(struct client_link *link, int64_t least_backoff_ms)
{
    struct link_connection *connection = link->standby.connection;
    /* Reset the backoff if the connection was stable. */
    if (connection->since_ms != 0 && clock_boot_ms() - connection->since_ms > link->backoff_max_ms)
        link->standby.failures = 0;
    link->standby.connection = NULL;
    link->standby.call = NULL;
    back_off(link, connection->endpoint, least_backoff_ms);
}

/* --- Overdue pings ------------------------------------------------------------------------------------------------ */

static bool is_ping_overdue(const struct client_link *link)
{
    return !link->confirms_nodes && grpc_channel_ping_age_ms(link->current->channel) > overdue_after_ms(link);
}

static void check_ping(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (!is_wanted(link) || !is_ping_overdue(link) || link_budget_wait_ms(link, clock_boot_ms()) > 0)
        return;
    link_budget_charge(link, 1);
    drop_standby(link);
    open_standby(timer);
}

void link_standby_await_ping(struct client_link *link)
{
    /* Without an established standby connection, the timer is in use for opening one. */
    if (!link->confirms_nodes && link->standby.call != NULL)
        CHECK(uv_timer_start(&link->standby.timer, check_ping, overdue_after_ms(link) + 1, 0) == 0);
}

/* --- Moving ------------------------------------------------------------------------------------------------------- */

static bool is_usable(struct client_link *link, const struct link_connection *standby)
{
    return link_has_others(link) && link_is_usable(link, standby);
}

static bool has_short_keepalive(const struct client_link *link)
{
    return !link->confirms_nodes && link->membership.n_nodes >= TWO_FAILURES_NODES_MIN;
}

void link_standby_detach(struct client_link *link)
{
    struct grpc_request *call = link->standby.call;
    if (call != NULL && has_short_keepalive(link))
        grpc_channel_set_keepalive(link->standby.connection->channel, link->keepalive_ms, link->keepalive_timeout_ms);
    link->standby.connection = NULL;
    link->standby.call = NULL;
    link->standby.failures = 0;
    if (call != NULL)
        grpc_request_cancel(call);
}

/* Makes the standby connection the current one. The previous one, if it is open, is closed, so its calls are retried.
 * An incomplete handshake continues, for the next attempt at its endpoint. Otherwise a fast node that cannot serve the
 * client, such as one without a quorum, would replace every handshake at a slower, healthy node. */
static void move_to_standby(struct client_link *link)
{
    struct link_connection *previous = link->current;
    link->current = link->standby.connection;
    link_standby_detach(link);
    if (previous != NULL) {
        link_near_failed(previous);
        previous->endpoint->has_failed = true;
        link->failures += link->failures < UINT32_MAX;
        previous->is_overtaken = !previous->is_verified;
        if (!previous->is_overtaken) {
            link_reject(previous, "the node does not respond");
            link_retire(previous);
        }
    }
    /* All points of a failed node move at the same time. Their TLS handshakes would delay the registrations that
     * revocations are waiting for. */
    if (link->confirms_nodes)
        link->standby.not_before_ms = clock_boot_ms() + link->connect_timeout_ms / REPLACEMENT_TIMEOUT_DIVISOR;
    link_near_opened(link->current);
    link_standby_schedule(link);
}

bool link_standby_promote(struct client_link *link)
{
    const struct link_connection *standby = link->standby.connection;
    if (!is_usable(link, standby) || standby->endpoint->has_failed) {
        drop_standby(link);
        return false;
    }
    move_to_standby(link);
    return true;
}

void link_standby_redial(struct client_link *link)
{
    const struct link_connection *standby = link->standby.connection;
    if (is_usable(link, standby))
        for (uint32_t i = 0; i < link->n_endpoints; i++)
            if (link->endpoints[i] == standby->endpoint)
                link->next = i;
    drop_standby(link);
}

static void on_hint(struct grpc_request *request, struct slice message)
{
    struct link_connection *standby = grpc_request_owner(request);
    struct client_link *link = standby->link;
    char reason[96];
    (void)message;
    if (request != link->standby.call || link->closing || !is_usable(link, standby))
        return;
    const int64_t current_us = link->current != NULL ? link_round_trip_us(link->current) : 0;
    (void)snprintf(reason, sizeof reason, "the node does not respond to the leader, according to node %" PRIu64,
                   standby->node);
    if (!link->handler.on_move(link->arg, max_i64(link_round_trip_us(standby), current_us), reason))
        return;
    move_to_standby(link);
    link->handler.on_ready(link->arg);
}

static void on_call_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct link_connection *standby = grpc_request_owner(request);
    struct client_link *link = standby->link;
    (void)message, (void)sent;
    if (request != link->standby.call || link->closing)
        return;
    link_standby_fail(link, code == LAPSE_RESOURCE_EXHAUSTED || code == LAPSE_UNIMPLEMENTED ? REJECTED_BACKOFF_MS : 0);
    link_retire(standby);
}

/* The call is not counted in the connection's `calls`, so a retired standby connection closes at once. */
static void start_call(struct client_link *link)
{
    static const struct grpc_request_handler handler = {on_hint, on_call_end, NULL};
    struct link_standby *standby = &link->standby;
    const struct standby_request request = {
        .primary_node = link->current->node,
        .instance = {standby->instance, link->confirms_nodes ? sizeof standby->instance : 0}};
    const uint32_t keepalive_ms = link->keepalive_ms / KEEPALIVE_DIVISOR + 1;
    if (has_short_keepalive(link))
        grpc_channel_set_keepalive(standby->connection->channel, keepalive_ms,
                                   keepalive_ms + (uint32_t)(link_round_trip_us(standby->connection) / 1000));
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    CHECK(lapse_is_ok(codec_encode(&schema_standby_request, &request, &bytes)));
    if (!lapse_is_ok(grpc_channel_call(standby->connection->channel, STANDBY_PATH, NULL, buf_slice(&bytes), false, -1,
                                       &handler, standby->connection, &standby->call)))
        link_retire(standby->connection);
    else
        link->handler.on_standby(link->arg);
    buf_free(&bytes);
    if (grpc_channel_ping_age_ms(link->current->channel) > 0 && !is_ping_overdue(link))
        link_standby_await_ping(link);
}

void link_standby_update(struct client_link *link)
{
    struct link_connection *standby = link->standby.connection, *current = link->current;
    if (link->standby.call != NULL) /* The running Cluster.Standby call refers to the node that was current before. */
        drop_standby(link);
    if (link->standby.connection == NULL)
        link_standby_schedule(link);
    else if (current == NULL || !is_usable(link, standby))
        return;
    else if (!current->is_verified)
        move_to_standby(link);
    else if (standby->node == current->node)
        /* Both connections can reach the same node, for example through a load balancer. */
        link_retire(standby);
    else if (is_ping_overdue(link) && link->handler.on_move(link->arg, link_round_trip_us(standby),
                                                            "the node does not respond to a keepalive ping"))
        move_to_standby(link);
    else
        start_call(link);
}

/* --- Calls on the standby connection ------------------------------------------------------------------------------ */

bool link_has_standby(struct client_link *link)
{
    return link->standby.call != NULL && is_usable(link, link->standby.connection);
}

lapse_result link_standby_stream(struct client_link *link, const char *path, struct slice message,
                                 const struct grpc_request_handler *handler, void *owner, struct grpc_request **request,
                                 struct link_connection **connection)
{
    CHECK(link->standby.call != NULL);
    *connection = link->standby.connection;
    return grpc_channel_call((*connection)->channel, path, NULL, message, true, -1, handler, owner, request);
}

lapse_result link_standby_call(struct client_link *link, const char *path, struct slice message, int64_t timeout_ms,
                               const struct grpc_request_handler *handler, void *owner, struct grpc_request **request)
{
    CHECK(link->standby.call != NULL);
    return grpc_channel_call(link->standby.connection->channel, path, NULL, message, false, timeout_ms, handler, owner,
                             request);
}
