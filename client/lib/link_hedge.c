/* Hedging: attempts at further endpoints while the current connection is slow (docs/concepts/failover.md).
 *
 * A client cannot distinguish a failed node from a slow node or a short network interruption. It therefore abandons no
 * connection and no handshake, and uses the first one that succeeds. Each interval starts one more attempt:
 *
 *   the standby connection, if it is open   -->  offered at once
 *   then the endpoint tried least recently  -->  its idle hedge connection is offered again, or one is opened
 *
 * A guard requests hedging, and registers on each connection that it is offered. A plain client hedges only the
 * handshake of its standby connection. Each handshake is charged to the retry budget, and refunded if its connection is
 * used. Attempts that do not reach a node are free, and repeat their SYN, so that they connect as soon as an
 * interruption is over. */
#include "client/lib/link_internal.h"

#include "base/check.h"
#include "base/clock.h"

static struct link_connection *find_hedge(const struct client_link *link, const struct link_endpoint *endpoint)
{
    struct link_connection *connection;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (connection->endpoint == endpoint && connection->is_hedge && !connection->retired)
            break;
    return connection;
}

/* Returns whether an attempt at this endpoint can start now. A guard also tries the endpoint of its current connection,
 * because a new connection does not wait for TCP's retransmission backoff. It has only one attempt at each node, where
 * a delayed registration would replace the successful one. */
static bool can_attempt(struct client_link *link, const struct link_endpoint *endpoint)
{
    const struct link_connection *hedge = find_hedge(link, endpoint), *other;
    TAILQ_FOREACH (other, &link->connections, entry)
        if (other->endpoint == endpoint && other != link->current &&
            (other->calls > 0 || (other == link->standby.connection && !link->confirms_nodes)))
            return false;
    if (hedge != NULL)
        return link_is_usable(link, hedge);
    if (link_budget_wait_ms(link, clock_boot_ms()) > 0 || (link->only != NULL && endpoint != link->only))
        return false;
    if (link->current != NULL && endpoint == link->current->endpoint)
        return link->confirms_nodes && link->current->is_verified;
    return link_is_candidate(link, endpoint);
}

static void start_attempt(struct client_link *link)
{
    struct link_connection *connection = link->standby.connection;
    struct link_endpoint *best = NULL;
    if (!link->hedging.has_started) {
        link->hedging.has_started = true;
        if (link->current != NULL)
            link->current->endpoint->failed_ms = clock_boot_ms();
        if (link_is_usable(link, connection)) {
            connection->endpoint->failed_ms = clock_boot_ms() - 1;
            link->handler.on_hedge(link->arg, connection);
            return;
        }
    }
    for (uint32_t i = 0; i < link->n_endpoints; i++)
        if (can_attempt(link, link->endpoints[i]) && (best == NULL || endpoint_is_better(link->endpoints[i], best)))
            best = link->endpoints[i];
    if (best == NULL)
        return;
    best->failed_ms = clock_boot_ms();
    connection = find_hedge(link, best);
    if (connection != NULL) {
        link_hedge_opened(connection);
        /* A plain client moves to this connection if the handshake of the current one is incomplete. */
        if (!link->confirms_nodes && connection == link->current)
            link->handler.on_ready(link->arg);
        return;
    }
    link_refresh(link);
    /* A failure is not reported, because the current connection continues. */
    const lapse_result ignored = link_connect(link, best, true, &connection, NULL);
    (void)ignored;
}

static void on_interval(uv_timer_t *timer)
{
    struct client_link *link = timer->data;
    if (!link->confirms_nodes && !link_standby_is_missing(link)) {
        link_hedge_stop(link);
        return;
    }
    CHECK(uv_timer_start(timer, on_interval, link_jitter_ms(link->hedging.interval_ms) + 1, 0) == 0);
    /* After its backoff or a membership poll, the link tries the next endpoint itself, but a lease may not last
     * that long. The link also has no current connection while a guard's stream continues after a GOAWAY. */
    if (link->current != NULL || ((!link->pausing || link_has_lease(link)) && !link_needs_poll(link)))
        start_attempt(link);
}

void link_hedge(struct client_link *link, uint32_t interval_ms)
{
    if (interval_ms == 0)
        CHECK(uv_timer_stop(&link->hedging.timer) == 0);
    else if (link->hedging.interval_ms == 0)
        CHECK(uv_timer_start(&link->hedging.timer, on_interval, 0, 0) == 0);
    link->hedging.interval_ms = interval_ms;
}

void link_hedge_stop(struct client_link *link)
{
    struct link_connection *connection;
    link_hedge(link, 0);
    link->hedging.has_started = false;
    TAILQ_FOREACH (connection, &link->connections, entry)
        if (connection->is_hedge)
            link_retire(connection);
}

void link_hedge_opened(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    if (link->hedging.interval_ms == 0 || connection->retired)
        return;
    if (link->confirms_nodes) {
        link->handler.on_hedge(link->arg, connection);
    } else if (link_standby_is_missing(link)) {
        connection->is_hedge = false;
        link_budget_charge(link, -1);
        link_hedge_stop(link);
        link_standby_replace(connection);
    }
}

bool link_adopt(struct link_connection *connection)
{
    struct client_link *link = connection->link;
    struct link_connection *previous = link->current;
    if (connection == previous)
        return true;
    if (!link_is_usable(link, connection))
        return false;
    if (connection == link->standby.connection)
        link_standby_detach(link);
    if (connection->is_hedge)
        link_budget_charge(link, -1);
    connection->is_hedge = connection->retired = false;
    link->current = connection;
    if (previous != NULL) {
        link_near_failed(previous);
        previous->is_hedge = true;
    }
    link_near_opened(connection);
    link_standby_update(link);
    return true;
}
