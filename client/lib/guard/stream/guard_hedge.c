/* Registers at further nodes while the guard's stream is overdue. Such a parallel registration is a *hedge*.
 *
 *   registering --the node responds--> it replaces the stream, and its slot holds the previous request until that ends
 *        '--the stream recovers, another hedge wins, or a timeout--> cancelled
 *
 * A node responds only after the leader has admitted the point, so the guard never leaves its stream for a node that is
 * frozen or has no quorum. The connection of the previous stream stays open until the lease is renewed. For the lease
 * protocol, a hedge is an ordinary reconnect: the leader bounds a point's lease over all nodes that have admitted
 * it. */
#include "base/check.h"
#include "client/lib/guard/stream/guard_loop.h"

/* Returns the hedge with this request, or an unused slot if `request` is NULL. Returns NULL if there is none. */
static struct guard_hedge *find_hedge(struct lapse_guard *guard, const struct grpc_request *request)
{
    for (size_t i = 0; i < ARRAY_LEN(guard->loop->failover.hedges); i++)
        if (guard->loop->failover.hedges[i].attempt.request == request)
            return &guard->loop->failover.hedges[i];
    return NULL;
}

static bool is_running(const struct guard_hedge *hedge)
{
    return hedge->attempt.request != NULL && !hedge->is_cancelled;
}

static void cancel_hedge(struct guard_hedge *hedge)
{
    if (is_running(hedge))
        grpc_request_cancel(hedge->attempt.request);
    hedge->is_cancelled = true;
}

void guard_hedge_start(void *arg, struct link_connection *connection)
{
    struct lapse_guard *guard = arg;
    struct guard_hedge *hedge = find_hedge(guard, NULL);
    if (hedge == NULL)
        return;
    *hedge = (struct guard_hedge){0};
    if (!guard_stream_register(guard, connection, &hedge->attempt))
        return;
    /* A node that admits the point promptly responds to this ping, which saves a round trip. That matters only while
     * the lease is valid. */
    if (guard->writer->state.valid_until_us > hedge->attempt.opened_us)
        hedge->attempt.ping = guard_send_early_ping(guard, hedge->attempt.request, hedge->attempt.opened_us);
    guard_wake(guard);
}

void guard_hedge_cancel(struct lapse_guard *guard, const struct link_connection *connection)
{
    struct guard_hedge *const hedges = guard->loop->failover.hedges;
    for (struct guard_hedge *hedge = hedges; hedge < hedges + LIMIT_PEERS; hedge++)
        if (is_running(hedge) && (connection == NULL || strcmp(link_connection_endpoint(hedge->attempt.connection),
                                                               link_connection_endpoint(connection)) == 0))
            cancel_hedge(hedge);
}

void guard_hedge_stop(struct lapse_guard *guard)
{
    guard_hedge_cancel(guard, NULL);
    link_hedge_stop(guard->client->link);
}

bool guard_hedge_is_running(const struct lapse_guard *guard)
{
    for (size_t i = 0; i < ARRAY_LEN(guard->loop->failover.hedges); i++)
        if (is_running(&guard->loop->failover.hedges[i]))
            return true;
    return false;
}

bool guard_hedge_on_message(struct lapse_guard *guard, struct grpc_request *request)
{
    struct guard_hedge *hedge = find_hedge(guard, request);
    CHECK(hedge != NULL);
    /* A snapshot that the previous stream has completed meanwhile is not loaded again. */
    if (hedge->is_cancelled || (hedge->attempt.revision == 0 && guard_stream_resume_revision(guard) != 0) ||
        !link_adopt(hedge->attempt.connection)) {
        cancel_hedge(hedge);
        return false;
    }
    guard->loop->failover.timeouts.slow_starts += guard->writer->state.complete && guard->writer->state.time_us == 0;
    link_hedge(guard->client->link, 0);
    const struct guard_attempt winner = hedge->attempt;
    *hedge = (struct guard_hedge){.attempt = guard->loop->stream.attempt};
    guard_hedge_cancel(guard, NULL);
    client_wait_end(guard->client, &guard->loop->failover.pending);
    guard->loop->failover.pending.is_idle = false;
    guard_stream_detach(guard);
    guard_stream_adopt(guard, &winner);
    return true;
}

void guard_hedge_on_end(struct lapse_guard *guard, struct grpc_request *request, enum lapse_code code)
{
    struct guard_hedge *slot = find_hedge(guard, request);
    CHECK(slot != NULL);
    const struct guard_hedge hedge = *slot;
    const bool has_lease = guard->writer->state.valid_until_us > guard_now_us(guard);
    *slot = (struct guard_hedge){0};
    /* A node without a leader may have one soon, so its connection is kept for another attempt within the lease. */
    link_call_ended(hedge.attempt.connection, !hedge.has_timed_out && (hedge.is_cancelled || has_lease));
    /* Only the stream handles a rejection of this point. It reconnects once it has no lease to lose. */
    if (!hedge.is_cancelled && !has_lease && !client_is_transient(code) && code != LAPSE_RESOURCE_EXHAUSTED &&
        code != LAPSE_DEADLINE_EXCEEDED)
        guard_stream_cancel(guard, "another node has rejected the registration");
}

int64_t guard_hedge_expire(struct lapse_guard *guard, int64_t now_us)
{
    const int64_t timeout_us = guard_admission_timeout_us(&guard->loop->failover.timeouts, guard_lease_us(guard));
    int64_t next_us = INT64_MAX;
    struct guard_hedge *const hedges = guard->loop->failover.hedges;
    for (struct guard_hedge *hedge = hedges; hedge < hedges + LIMIT_PEERS; hedge++) {
        if (!is_running(hedge))
            continue;
        if (now_us < hedge->attempt.opened_us + timeout_us) {
            next_us = min_i64(next_us, hedge->attempt.opened_us + timeout_us);
            continue;
        }
        guard->loop->failover.timeouts.given_up++;
        hedge->has_timed_out = true;
        cancel_hedge(hedge);
    }
    return next_us;
}
