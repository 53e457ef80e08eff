#include "net/connection_limiter.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/bytes.h"
#include "base/clock.h"
#include "net/peer_user.h"

struct limited_connection {
    int socket;
    uint32_t network;
    bool has_uid;
    uid_t uid;
    int64_t request_ms; /* Boot time of the last recorded request, or at which the connection was added. */
    struct limited_connection_pool *pool; /* NULL after the connection has been evicted. */
    TAILQ_ENTRY(limited_connection) entry;
};

static void init_pool(struct limited_connection_pool *pool, uint32_t max)
{
    *pool = (struct limited_connection_pool){.max = max};
    TAILQ_INIT(&pool->all);
}

void connection_limiter_init(struct connection_limiter *limiter, uint32_t max, uint32_t max_working)
{
    init_pool(&limiter->waiting, max);
    init_pool(&limiter->working, max_working);
}

static void remove_connection(struct limited_connection *connection)
{
    struct limited_connection_pool *pool = connection->pool;
    connection->pool = NULL;
    if (pool == NULL)
        return;
    TAILQ_REMOVE(&pool->all, connection, entry);
    pool->by_network[connection->network % PEER_NETWORKS]--;
    pool->n--;
}

static void append_connection(struct limited_connection_pool *pool, struct limited_connection *connection)
{
    connection->pool = pool;
    TAILQ_INSERT_TAIL(&pool->all, connection, entry);
    pool->by_network[connection->network % PEER_NETWORKS]++;
    pool->n++;
}

static void evict_connection(struct limited_connection_pool *pool)
{
    struct limited_connection *connection, *first = TAILQ_FIRST(&pool->all);
    TAILQ_FOREACH (connection, &pool->all, entry)
        if (pool->by_network[connection->network % PEER_NETWORKS] > pool->by_network[first->network % PEER_NETWORKS])
            first = connection;
    (void)shutdown(first->socket, SHUT_RDWR);
    remove_connection(first);
}

struct limited_connection *connection_limiter_add(struct connection_limiter *limiter, int socket,
                                                  const struct sockaddr *client)
{
    struct limited_connection *connection = mem_calloc(1, sizeof *connection);
    connection->socket = socket;
    connection->request_ms = clock_boot_ms();
    connection->network = peer_network(client);
    if (limiter->waiting.n >= limiter->waiting.max)
        evict_connection(&limiter->waiting);
    append_connection(&limiter->waiting, connection);
    return connection;
}

void connection_limiter_record_activity(struct connection_limiter *limiter, struct limited_connection *connection)
{
    if (connection->pool == NULL)
        return;
    remove_connection(connection);
    if (limiter->waiting.n >= limiter->waiting.max)
        evict_connection(&limiter->waiting);
    append_connection(&limiter->waiting, connection);
}

bool connection_limiter_protect(struct connection_limiter *limiter, struct limited_connection *connection)
{
    struct limited_connection_pool *working = &limiter->working;
    /* A network may take another slot only while it holds fewer slots than are free, so it can never take all slots. */
    if (connection->pool == NULL ||
        working->by_network[connection->network % PEER_NETWORKS] >= working->max - working->n)
        return false;
    remove_connection(connection);
    append_connection(working, connection);
    return true;
}

int64_t limited_connection_record_request(struct limited_connection *connection)
{
    const int64_t previous_ms = connection->request_ms;
    connection->request_ms = clock_boot_ms();
    return connection->request_ms - previous_ms;
}

uint32_t limited_connection_network(const struct limited_connection *connection)
{
    return connection->network;
}

bool limited_connection_find_user(struct limited_connection *connection, uid_t *uid)
{
    if (!connection->has_uid && !peer_user_find(connection->socket, &connection->uid))
        return false;
    connection->has_uid = true;
    *uid = connection->uid;
    return true;
}

bool limited_connection_is_open(const struct limited_connection *connection)
{
    struct pollfd end = {.fd = connection->socket, .events = POLLRDHUP};
    return poll(&end, 1, 0) == 0;
}

void connection_limiter_remove(struct connection_limiter *limiter, struct limited_connection *connection)
{
    (void)limiter;
    remove_connection(connection);
    free(connection);
}
