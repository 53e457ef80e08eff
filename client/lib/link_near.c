/* Chooses the nearest healthy node (docs/design/network.md#choosing-a-node).
 *
 * The link dials a random endpoint. If TCP connects within NEAR_US, the link keeps that node. Otherwise it opens
 * *scout* connections to the other endpoints, and reads the round-trip time of each from the kernel:
 *
 *   scout --connected--> not much nearer:                       closed before the TLS handshake
 *                        nearer, the current one is not open:   it replaces the current one immediately
 *                        nearer, the current one is open:       trial --its node serves for TRIAL_MS--> the link moves
 *
 * The first scouts skip endpoints that have failed recently. If the current connection is still not established after
 * STAGGER_MS, these are tried too (RFC 8305, section 5), so that an address without a host does not cost a timeout.
 * Endpoints that have failed in this round come last, and only if the current address is unlikely to have a host.
 *
 * A link that is connected to a distant node periodically starts scouts again. This search tries only
 * nodes that were much nearer, or that were not reached within the last hour. Its intervals are random and increasing,
 * so the clients of a restarted node do not return all at once. A node that fails soon after a move is excluded for
 * longer each time. */
#include "client/lib/link_internal.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "net/round_trip.h"

/* A node whose round trip is shorter than this is near. Round trips within a site, or between the zones of a cloud
 * region, are shorter. */
#define NEAR_US 5000
#define STAGGER_MS 250
#define TRIAL_MS 1000
#define REMEASURE_INTERVAL_MS (3600 * 1000)
/* Maximum number of doublings of the interval between searches for a nearer node. A connection that outlives the
 * longest interval counts as stable. */
#define DOUBLINGS_MAX 3
#define BARS_MAX 6
#define HEALTH_PATH "/grpc.health.v1.Health/Watch"

int64_t link_round_trip_us(const struct link_connection *connection)
{
    const struct stream *stream = grpc_channel_stream(connection->channel);
    return stream == NULL ? 0 : round_trip_us(tls_stream_socket(stream));
}

/* The margins prevent the link from alternating between nodes at a similar distance. */
static bool is_much_nearer(int64_t trip_us, int64_t than_us)
{
    return trip_us + NEAR_US < than_us && 4 * trip_us < 3 * than_us;
}

/* Returns whether this is the current connection, or a scout connection that may replace it. */
static bool is_contender(const struct link_connection *connection)
{
    return !connection->retired && !connection->is_poll && !connection->is_hedge && !connection->is_overtaken &&
           connection != connection->link->standby.connection;
}

static bool is_scout(const struct link_connection *connection)
{
    return is_contender(connection) && connection != connection->link->current;
}

/* Starts a scout, a connection that measures the distance to the endpoint, unless the endpoint already has a
 * connection. Returns whether a new attempt has started. */
static bool send_scout(struct client_link *link, struct link_endpoint *endpoint)
{
    struct link_connection *connection;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (connection->endpoint == endpoint && is_contender(connection))
            return false;
    /* The failure of this additional connection is not reported, because the current connection continues. */
    return lapse_is_ok(link_connect(link, endpoint, false, &connection, NULL));
}

/* --- While the current connection opens --------------------------------------------------------------------------- */

static void scout_for_current(struct client_link *link)
{
    if (link->has_scouted || !link_has_others(link))
        return;
    link->has_scouted = true;
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (!link->endpoints[i]->has_failed && !link->endpoints[i]->was_left &&
            link_is_candidate(link, link->endpoints[i]))
            send_scout(link, link->endpoints[i]);
}

static bool is_connecting(const struct client_link *link)
{
    return link->current != NULL && link_round_trip_us(link->current) == 0 && link_has_others(link);
}

/* Retries the members that have failed in this round. They are more likely to work than an unresponsive fallback
 * endpoint, or an unresponsive advertised address that this client has never reached, such as one behind a load
 * balancer. */
static void retry_failed_members(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (!is_connecting(link))
        return;
    const struct link_endpoint *silent = link->current->endpoint;
    if (!silent->is_fallback && (silent->is_seed || silent->trip_us != 0))
        return;
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (link->endpoints[i]->has_failed && !link->endpoints[i]->is_fallback)
            send_scout(link, link->endpoints[i]);
}

static void on_stagger(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    bool has_started = false;
    if (!is_connecting(link))
        return;
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (!link->endpoints[i]->has_failed && send_scout(link, link->endpoints[i]))
            has_started = true;
    CHECK(uv_timer_start(timer, retry_failed_members, has_started ? STAGGER_MS : 0, 0) == 0);
}

/* Counts the unanswered attempts as failed when a retried member has connected first, so that the round of attempts
 * completes. Otherwise the nearest member would win each retry, and the other endpoints would never be used. */
static void fail_silent_endpoints(struct client_link *link)
{
    struct link_connection *connection;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (is_contender(connection) && link_round_trip_us(connection) == 0)
            connection->endpoint->has_failed = true;
}

static void on_head_start_over(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    const struct stream *stream = link->current == NULL ? NULL : grpc_channel_stream(link->current->channel);
    /* If TCP has connected, this timer fired only because the loop was busy, and link_near_connected will run next. */
    if (stream == NULL || link_round_trip_us(link->current) != 0)
        return;
    /* The duration of a DNS lookup does not indicate the node's distance. */
    bool resolved_lately = link->resolves;
    link->resolves = tls_stream_socket(stream) < 0;
    if (link->resolves || resolved_lately) {
        CHECK(uv_timer_start(timer, on_head_start_over, NEAR_US / 1000, 0) == 0);
        return;
    }
    scout_for_current(link);
    const int64_t stagger_ms = max_i64(STAGGER_MS, 2 * link->current->endpoint->trip_us / 1000);
    CHECK(uv_timer_start(timer, on_stagger, (uint64_t)stagger_ms, 0) == 0);
}

void link_near_dialled(struct client_link *link)
{
    struct link_connection *connection;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (is_scout(connection))
            link_retire(connection);
    link->has_scouted = false;
    link->resolves = tls_stream_socket(grpc_channel_stream(link->current->channel)) < 0;
    /* Update the loop's clock, so that reading the certificate files does not shorten the delay before other endpoints
     * are tried. */
    uv_update_time(link->loop);
    CHECK(uv_timer_start(&link->near, on_head_start_over, NEAR_US / 1000, 0) == 0);
}

bool link_near_connected(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    struct link_connection *current = link->current;
    int64_t trip_us = link_round_trip_us(connection);
    if (trip_us != 0) {
        connection->endpoint->trip_us = trip_us;
        connection->endpoint->measured_ms = clock_boot_ms();
    }
    if (connection->is_poll || connection->is_hedge || connection->is_overtaken ||
        connection == link->standby.connection)
        return true;
    if (connection == current) {
        if (trip_us > NEAR_US)
            scout_for_current(link);
        return true;
    }
    if (current == NULL || connection->retired || trip_us == 0)
        return false;
    int64_t current_us = link_round_trip_us(current);
    if (current_us != 0 && !is_much_nearer(trip_us, current_us))
        return false;
    if (current->since_ms == 0) {
        /* If the current connection is not established yet, keep it open to measure the distance to its node. */
        if (current_us != 0)
            link_retire(current);
        if (connection->endpoint->has_failed)
            fail_silent_endpoints(link);
        link->current = connection;
    }
    return true;
}

/* --- Searchs ------------------------------------------------------------------------------------------------------ */

void link_set_search_interval(struct client_link *link, uint32_t ms)
{
    link->search_interval_ms = ms > link->search_interval_ms ? ms : link->search_interval_ms;
}

static void on_search_timer(uv_timer_t *timer);

static void schedule_search(struct client_link *link)
{
    uint32_t pause_ms = link->search_interval_ms << link->n_searches;
    if (link_has_others(link) && link_round_trip_us(link->current) > NEAR_US)
        CHECK(uv_timer_start(&link->near, on_search_timer, pause_ms / 2 + link_random_below(pause_ms), 0) == 0);
    else
        CHECK(uv_timer_stop(&link->near) == 0);
}

static void on_search_timer(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (link->current == NULL)
        return;
    int64_t current_us = link_round_trip_us(link->current), now_ms = clock_boot_ms();
    for (uint32_t i = 0; i < link->n_endpoints && current_us > NEAR_US && link_has_others(link); i++) {
        struct link_endpoint *endpoint = link->endpoints[i];
        bool is_known = endpoint->trip_us != 0 && now_ms - endpoint->measured_ms < REMEASURE_INTERVAL_MS;
        if (endpoint == link->current->endpoint || !link_is_candidate(link, endpoint) ||
            now_ms < endpoint->excluded_until_ms || (is_known && !is_much_nearer(endpoint->trip_us, current_us)))
            continue;
        link_refresh(link);
        send_scout(link, endpoint);
    }
    link->n_searches += link->n_searches < DOUBLINGS_MAX;
    schedule_search(link);
}

/* --- Trials: a node without a quorum reports NOT_SERVING; a full node sends GOAWAY, which retires the scout ------- */

static void on_health(struct grpc_request *request, struct slice message)
{
    struct link_connection *scout = grpc_request_owner(request);
    scout->serves = slice_equal(message, slice_str("\x08\x01")); /* The encoding of `status: SERVING`. */
    if (!scout->serves)
        link_retire(scout);
}

static void on_trial_over(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct link_connection *scout = grpc_request_owner(request);
    struct client_link *link = scout->link;
    struct link_connection *current = link->current;
    (void)message, (void)sent;
    bool has_passed =
        code == LAPSE_DEADLINE_EXCEEDED && scout->serves && !scout->retired && grpc_channel_is_ready(scout->channel);
    int64_t current_us = current != NULL && link_has_others(link) ? link_round_trip_us(current) : 0;
    if (!has_passed || !is_much_nearer(link_round_trip_us(scout), current_us) ||
        !link->handler.on_move(link->arg, current_us, "a node with a lower latency is available")) {
        link_retire(scout);
        return;
    }
    link_retire(current);
    link->current = scout;
    scout->since_ms = clock_boot_ms();
    scout->was_moved_to = true;
    schedule_search(link);
    link_standby_update(link);
    link->handler.on_ready(link->arg);
}

void link_near_opened(struct link_connection *connection)
{
    static const struct grpc_request_handler trial_handler = {on_health, on_trial_over, NULL};
    connection->since_ms = clock_boot_ms();
    if (connection == connection->link->current)
        schedule_search(connection->link);
    else if (is_scout(connection) &&
             !lapse_is_ok(grpc_channel_call(connection->channel, HEALTH_PATH, NULL, slice_of(NULL, 0), false, TRIAL_MS,
                                            &trial_handler, connection, NULL)))
        link_retire(connection);
}

void link_near_reset_failures(struct client_link *link)
{
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        link->endpoints[i]->was_left = false;
}

void link_near_failed(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    struct link_endpoint *endpoint = connection->endpoint;
    int64_t now_ms = clock_boot_ms(), proof_ms = (int64_t)link->search_interval_ms << DOUBLINGS_MAX;
    if (connection->since_ms != 0 && now_ms - connection->since_ms >= proof_ms) {
        link->n_searches = endpoint->bars = 0;
        link_near_reset_failures(link);
    } else if (connection->was_moved_to) {
        endpoint->excluded_until_ms = now_ms + (proof_ms << endpoint->bars);
        endpoint->bars += endpoint->bars < BARS_MAX;
    }
    /* Each response from a node starts a new round of attempts. Without this flag, the link would alternate forever
     * between two near nodes that respond and then fail. */
    endpoint->was_left = true;
    endpoint->failed_ms = now_ms;
}
