/* Decides which connections may stay open. A connection gets a slot according to its principal's roles (admission.h),
 * which the core looks up.
 *
 *   open --CORE_CALLER--> has a role: gets a slot, and is rechecked every RECHECK_INTERVAL_MS
 *              \--------> no role: stays pending, and is closed after a few seconds (net/tls/tls_pending.c)
 *
 * A principal that loses its roles, or is locked, also loses its connections. Without a quorum, the absence of a role
 * cannot be established, so each principal is assumed to have one until the next check. */
#include "base/check.h"
#include "base/clock.h"
#include "node/edge/edge_internal.h"
#include "node/shared/expiry.h"
#include "node/shared/metrics.h"

#define LOOKUP_TIMEOUT_MS 1000
#define RECHECK_INTERVAL_MS 30000
/* Minimum interval between two logged refusals. */
#define LOG_INTERVAL_MS 1000
/* Number of connections whose roles are rechecked per tick. At this rate, a node with 16,000 connections is checked in
 * thirteen seconds. */
#define CHECKS_PER_TICK 64u

void edge_log_refused_connection(struct edge_connection *connection, const struct lapse_error *cause)
{
    const struct stream_peer *peer = grpc_connection_peer(connection->grpc);
    struct edge *edge = connection->edge;
    int64_t now_ms = clock_boot_ms();
    if (now_ms < edge->next_refusal_log_ms)
        return;
    edge->next_refusal_log_ms = now_ms + LOG_INTERVAL_MS;
    if (peer->principal[0] == '\0') /* The handshake failed, and the message contains the address. */
        log_warn("connection refused", LOG_STR("error", cause->message));
    else
        log_warn("connection refused", LOG_STR("principal", peer->principal), LOG_STR("address", peer->address),
                 LOG_STR("error", cause->message));
}

static void dequeue_connection(struct edge_connection *connection)
{
    if (connection->slot_kind != SLOT_NONE)
        TAILQ_REMOVE(&connection->edge->with_slot, connection, with_slot);
}

static void enqueue_connection(struct edge_connection *connection)
{
    if (connection->slot_kind != SLOT_NONE)
        TAILQ_INSERT_TAIL(&connection->edge->with_slot, connection, with_slot);
}

/* Returns whether the points of a node that has exited may be reconnecting, within their leases
 * (docs/design/network.md#reconnecting-after-a-node-failure). */
static bool are_points_reconnecting(const struct edge *edge)
{
    int64_t absent_since_ms = core_peer_absent_since_ms(edge->core);
    return !edge->draining && absent_since_ms != 0 && clock_boot_ms() - absent_since_ms < edge->config->lease_ms_max;
}

static void assign_slot(struct edge_connection *connection, enum slot_kind wanted)
{
    struct lapse_error error;
    bool had = connection->slot_kind != SLOT_NONE;
    dequeue_connection(connection);
    lapse_result result =
        admission_take_slot(connection->edge->admission, connection->entry, &connection->slot_kind, wanted, &error);
    enqueue_connection(connection);
    if (connection->slot_kind != SLOT_NONE) {
        const struct stream_peer *peer = grpc_connection_peer(connection->grpc);
        tls_stream_mark_known(grpc_connection_stream(connection->grpc));
        if (!had && connection->slot_kind == SLOT_ENFORCER && are_points_reconnecting(connection->edge))
            tls_listener_extend_burst(connection->edge->listener);
        /* Skip the expiry warning for login certificates, because they are short-lived and users log in again. */
        if (!peer->login)
            expiry_warn_if_near(EXPIRY_CLIENT, peer->principal, peer->validity);
    } else if (!lapse_is_ok(result)) {
        metric_add(METRIC_CONNECTIONS_REFUSED, 1);
        edge_log_refused_connection(connection, &error);
        grpc_connection_shutdown(connection->grpc, 0);
    } else if (had) {
        grpc_connection_shutdown(connection->grpc, 0);
    }
}

static void on_roles(struct edge_connection *connection, const struct core_call *call)
{
    if (grpc_connection_stream(connection->grpc) == NULL)
        return; /* The connection failed during the lookup. */
    if (call->error.code == LAPSE_OK)
        assign_slot(connection, slot_of_roles(call->roles));
    else if (call->error.code == LAPSE_PERMISSION_DENIED)
        assign_slot(connection, SLOT_NONE);
    else if (connection->slot_kind == SLOT_NONE)
        assign_slot(connection, SLOT_OTHER);
}

static void on_core_response(struct core_call *call)
{
    struct edge_connection *connection = call->owner;
    if (connection != NULL) {
        connection->role_lookup = NULL;
        on_roles(connection, call);
    }
    core_call_free(call);
}

static void look_up_roles(struct edge_connection *connection)
{
    struct core_call *call = edge_new_connection_call(CORE_CALLER, connection, LOOKUP_TIMEOUT_MS);
    call->owner = connection;
    call->on_response = on_core_response;
    connection->role_lookup = call;
    connection->requested_ms = clock_boot_ms();
    if (core_submit(connection->edge->core, call))
        return;
    connection->role_lookup = NULL;
    (void)lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: the core queue is full");
    on_roles(connection, call);
    core_call_free(call);
}

void edge_slot_open(struct edge_connection *connection)
{
    look_up_roles(connection);
}

void edge_slot_close(struct edge_connection *connection)
{
    struct lapse_error error;
    if (connection->role_lookup != NULL)
        connection->role_lookup->owner = NULL; /* Safe, because the core never reads `owner`. */
    dequeue_connection(connection);
    lapse_result left =
        admission_take_slot(connection->edge->admission, connection->entry, &connection->slot_kind, SLOT_NONE, &error);
    CHECK(lapse_is_ok(left));
}

void edge_slots_recheck(struct edge *edge)
{
    int64_t now_ms = clock_boot_ms();
    for (unsigned checks = 0; checks < CHECKS_PER_TICK && !edge->draining; checks++) {
        struct edge_connection *connection = TAILQ_FIRST(&edge->with_slot);
        if (connection == NULL || now_ms - connection->requested_ms < RECHECK_INTERVAL_MS)
            return;
        dequeue_connection(connection);
        enqueue_connection(connection);
        if (connection->role_lookup == NULL)
            look_up_roles(connection);
    }
}
