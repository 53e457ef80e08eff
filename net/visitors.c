#include "net/visitors.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/bytes.h"
#include "net/peer_user.h"

struct visitor {
    int socket;
    uint32_t network;
    bool has_uid;
    uid_t uid;
    struct visitor_pool *pool; /* NULL after the connection has been evicted. */
    TAILQ_ENTRY(visitor) entry;
};

static void init_pool(struct visitor_pool *pool, uint32_t max)
{
    *pool = (struct visitor_pool){.max = max};
    TAILQ_INIT(&pool->all);
}

void visitors_init(struct visitors *visitors, uint32_t max, uint32_t max_working)
{
    init_pool(&visitors->waiting, max);
    init_pool(&visitors->working, max_working);
}

static void remove_visitor(struct visitor *visitor)
{
    struct visitor_pool *pool = visitor->pool;
    visitor->pool = NULL;
    if (pool == NULL)
        return;
    TAILQ_REMOVE(&pool->all, visitor, entry);
    pool->by_network[visitor->network % PEER_NETWORKS]--;
    pool->n--;
}

static void append_visitor(struct visitor_pool *pool, struct visitor *visitor)
{
    visitor->pool = pool;
    TAILQ_INSERT_TAIL(&pool->all, visitor, entry);
    pool->by_network[visitor->network % PEER_NETWORKS]++;
    pool->n++;
}

static void evict_visitor(struct visitor_pool *pool)
{
    struct visitor *visitor, *first = TAILQ_FIRST(&pool->all);
    TAILQ_FOREACH (visitor, &pool->all, entry)
        if (pool->by_network[visitor->network % PEER_NETWORKS] > pool->by_network[first->network % PEER_NETWORKS])
            first = visitor;
    (void)shutdown(first->socket, SHUT_RDWR);
    remove_visitor(first);
}

struct visitor *visitors_enter(struct visitors *visitors, int socket, const struct sockaddr *client)
{
    struct visitor *visitor = mem_calloc(1, sizeof *visitor);
    visitor->socket = socket;
    visitor->network = peer_network(client);
    if (visitors->waiting.n >= visitors->waiting.max)
        evict_visitor(&visitors->waiting);
    append_visitor(&visitors->waiting, visitor);
    return visitor;
}

void visitors_record_activity(struct visitors *visitors, struct visitor *visitor)
{
    if (visitor->pool == NULL)
        return;
    remove_visitor(visitor);
    if (visitors->waiting.n >= visitors->waiting.max)
        evict_visitor(&visitors->waiting);
    append_visitor(&visitors->waiting, visitor);
}

bool visitors_work(struct visitors *visitors, struct visitor *visitor)
{
    struct visitor_pool *working = &visitors->working;
    /* A network may take another slot only while it holds fewer slots than are free, so it can never take all slots. */
    if (visitor->pool == NULL || working->by_network[visitor->network % PEER_NETWORKS] >= working->max - working->n)
        return false;
    remove_visitor(visitor);
    append_visitor(working, visitor);
    return true;
}

uint32_t visitor_network(const struct visitor *visitor)
{
    return visitor->network;
}

bool visitor_find_user(struct visitor *visitor, uid_t *uid)
{
    if (!visitor->has_uid && !peer_user_find(visitor->socket, &visitor->uid))
        return false;
    visitor->has_uid = true;
    *uid = visitor->uid;
    return true;
}

bool visitor_is_there(const struct visitor *visitor)
{
    struct pollfd end = {.fd = visitor->socket, .events = POLLRDHUP};
    return poll(&end, 1, 0) == 0;
}

void visitors_leave(struct visitors *visitors, struct visitor *visitor)
{
    (void)visitors;
    remove_visitor(visitor);
    free(visitor);
}
