/* Charges the buffers of each connection to its principal (node/shared/memory_account.h): those of its calls, of HTTP/2
 * and TLS, and of its socket. A connection with an enforcement point's stream is exempt, because closing it would deny
 * access to the point's users. Only the limits of a single connection apply to it. */
#include "node/edge/edge_internal.h"
#include "node/limits.h"
#include "node/shared/shares.h"

/* A charge is rounded down to a multiple of this size, so that most calls do not change it. */
#define CHARGE_UNIT 4096u
/* Number of connections that are measured per tick. A node with 16,000 connections is measured in three seconds. */
#define MEASUREMENTS_PER_TICK 256u

static void measure_connection(struct edge_connection *connection, bool is_exact)
{
    struct stream *stream = grpc_connection_stream(connection->grpc);
    size_t bytes = 0;
    if (connection->entry != NULL && connection->point_streams == 0 && stream != NULL)
        bytes = grpc_connection_memory(connection->grpc) + tls_stream_measure_memory(stream, is_exact);
    memory_charge_set(&connection->memory, bytes - bytes % CHARGE_UNIT);
}

static bool must_evict(const struct edge_connection *connection)
{
    const struct memory_charge *charge = &connection->memory;
    if (charge->bytes > LIMIT_CONNECTION_MEMORY_MIN)
        return memory_account_is_overdrawn(charge->account);
    /* Thousands of small connections could otherwise fill the pool of a small node. */
    return charge->bytes > 0 && !admission_is_trusted(connection->entry) &&
           memory_account_dominates_pool(charge->account);
}

static void enforce_share(struct edge_connection *connection)
{
    struct lapse_error cause;
    measure_connection(connection, true);
    if (!must_evict(connection))
        return;
    (void)share_reject(&cause, SHARE_MEMORY, connection->memory.account->principal,
                       "closed a connection with %zu KiB of requests and unread responses",
                       connection->memory.bytes / 1024);
    /* The memory is freed in this iteration of the loop, so it must not cause further evictions. */
    memory_charge_set(&connection->memory, 0);
    connection->memory.account = NULL;
    grpc_connection_shutdown(connection->grpc, 0);
    tls_stream_reset(grpc_connection_stream(connection->grpc), &cause);
}

/* Returns whether the connection's frames and output skip their turns. That includes the small connections of trusted
 * principals, because a reconnecting point would otherwise wait behind its whole fleet at every step. */
static bool is_urgent(const struct edge_connection *connection)
{
    return connection->point_streams > 0 || (connection->entry != NULL && admission_is_trusted(connection->entry) &&
                                             connection->memory.bytes <= LIMIT_CONNECTION_MEMORY_MIN);
}

void edge_memory_update(struct grpc_connection *grpc)
{
    struct edge_connection *connection = grpc_connection_owner(grpc);
    const size_t previous_bytes = connection->memory.bytes;
    measure_connection(connection, false);
    grpc_connection_set_urgent(grpc, is_urgent(connection));
    if (connection->memory.bytes > previous_bytes && must_evict(connection))
        enforce_share(connection);
}

void edge_memory_recheck(struct edge *edge)
{
    if (edge->unmeasured == NULL)
        edge->unmeasured = LIST_FIRST(&edge->connections);
    for (unsigned n = 0; n < MEASUREMENTS_PER_TICK && edge->unmeasured != NULL; n++) {
        enforce_share(edge->unmeasured);
        edge->unmeasured = LIST_NEXT(edge->unmeasured, link);
    }
}

void edge_memory_close(struct edge_connection *connection)
{
    memory_charge_set(&connection->memory, 0);
    if (connection->edge->unmeasured == connection)
        connection->edge->unmeasured = LIST_NEXT(connection, link);
}
