#include "node/edge/callers.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/edge/edge_internal.h"
#include "node/limits.h"

#define RECHECK_MS 1

_Static_assert(LIMIT_CALLER_CONFIRMATION_MS >= 2 * SUBSCRIPTION_TICK_MS, "an idle loop must not appear paused");

static void detect_pause(struct callers *callers)
{
    const int64_t now_us = clock_boot_us();
    callers->n_pauses += now_us - callers->running_us > LIMIT_CALLER_CONFIRMATION_MS * 1000ll;
    callers->running_us = now_us;
}

/* Returns whether the connection has processed all input that arrived during the latest pause. It polls the socket at
 * most once in each pass over the callers. */
static bool check_caught_up(struct edge_connection *connection)
{
    const struct callers *callers = &connection->edge->callers;
    if (connection->n_pauses != callers->n_pauses && connection->polled_us != callers->running_us) {
        connection->polled_us = callers->running_us;
        if (grpc_connection_is_caught_up(connection->grpc) &&
            tls_stream_is_caught_up(grpc_connection_stream(connection->grpc)))
            connection->n_pauses = callers->n_pauses;
    }
    return connection->n_pauses == callers->n_pauses;
}

static void on_recheck(uv_timer_t *timer)
{
    callers_confirm(timer->data);
}

static void schedule_recheck(struct callers *callers, uint64_t delay_ms)
{
    if (!uv_is_active((uv_handle_t *)&callers->recheck))
        CHECK(uv_timer_start(&callers->recheck, on_recheck, delay_ms, 0) == 0);
}

void callers_confirm(struct edge *edge)
{
    struct callers *callers = &edge->callers;
    struct caller *caller;
    detect_pause(callers);
    LIST_FOREACH (caller, &callers->waiting, link) {
        if (check_caught_up(caller->connection))
            atomic_store(&caller->call->write.confirmed_us, callers->running_us);
        else
            schedule_recheck(callers, RECHECK_MS);
    }
}

void callers_add(struct caller *caller, const struct grpc_call *grpc, struct core_call *call)
{
    struct edge_connection *connection = edge_connection_of(grpc);
    struct callers *callers = &connection->edge->callers;
    *caller = (struct caller){.call = call, .connection = connection};
    LIST_INSERT_HEAD(&callers->waiting, caller, link);
    detect_pause(callers);
    call->write.needs_confirmation = true;
    if (connection->n_pauses == callers->n_pauses) {
        atomic_store(&call->write.confirmed_us, callers->running_us);
        return;
    }
    if (!call->open_ended) {
        const int64_t age_ms = max_i64(tls_stream_input_age_ms(grpc_connection_stream(connection->grpc)), 0);
        const int64_t remaining_ms = min_i64(grpc_call_timeout_ms(grpc) - age_ms, call->timeout_ms);
        call->deadline_us = min_i64(call->deadline_us, clock_boot_us() + remaining_ms * 1000);
    }
    /* The connection cannot be checked now, because the rest of the current TLS record is not processed yet. */
    schedule_recheck(callers, 0);
}

void callers_remove(struct caller *caller)
{
    if (caller->call != NULL)
        LIST_REMOVE(caller, link);
    caller->call = NULL;
}

void callers_open(struct edge *edge)
{
    edge->callers.running_us = clock_boot_us();
    CHECK(uv_timer_init(edge->loop, &edge->callers.recheck) == 0);
    edge->callers.recheck.data = edge;
}

void callers_close(struct edge *edge)
{
    uv_close((uv_handle_t *)&edge->callers.recheck, NULL);
}
