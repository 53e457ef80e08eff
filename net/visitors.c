#include "net/visitors.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/bytes.h"

struct visitor {
    int socket;
    uint32_t network;
    struct visitor_crowd *crowd; /* NULL: it was evicted */
    TAILQ_ENTRY(visitor) entry;
};

static void crowd_init(struct visitor_crowd *crowd, uint32_t max)
{
    *crowd = (struct visitor_crowd){.max = max};
    TAILQ_INIT(&crowd->all);
}

void visitors_init(struct visitors *visitors, uint32_t max, uint32_t max_working)
{
    crowd_init(&visitors->waiting, max);
    crowd_init(&visitors->working, max_working);
}

static void take_out(struct visitor *visitor)
{
    struct visitor_crowd *crowd = visitor->crowd;
    visitor->crowd = NULL;
    if (crowd == NULL)
        return;
    TAILQ_REMOVE(&crowd->all, visitor, entry);
    crowd->by_network[visitor->network % PEER_NETWORKS]--;
    crowd->n--;
}

static void put_last(struct visitor_crowd *crowd, struct visitor *visitor)
{
    visitor->crowd = crowd;
    TAILQ_INSERT_TAIL(&crowd->all, visitor, entry);
    crowd->by_network[visitor->network % PEER_NETWORKS]++;
    crowd->n++;
}

static void make_place(struct visitor_crowd *crowd)
{
    struct visitor *visitor, *first = TAILQ_FIRST(&crowd->all);
    TAILQ_FOREACH (visitor, &crowd->all, entry)
        if (crowd->by_network[visitor->network % PEER_NETWORKS] > crowd->by_network[first->network % PEER_NETWORKS])
            first = visitor;
    (void)shutdown(first->socket, SHUT_RDWR);
    take_out(first);
}

struct visitor *visitors_enter(struct visitors *visitors, int socket)
{
    struct visitor *visitor = mem_calloc(1, sizeof *visitor);
    visitor->socket = socket;
    /* Of a local socket all are one network. */
    struct sockaddr_storage address = {.ss_family = AF_UNSPEC};
    socklen_t len = sizeof address;
    (void)getpeername(socket, (struct sockaddr *)&address, &len);
    visitor->network = peer_network((const struct sockaddr *)&address);
    if (visitors->waiting.n >= visitors->waiting.max)
        make_place(&visitors->waiting);
    put_last(&visitors->waiting, visitor);
    return visitor;
}

void visitors_heard(struct visitors *visitors, struct visitor *visitor)
{
    if (visitor->crowd == NULL)
        return;
    take_out(visitor);
    if (visitors->waiting.n >= visitors->waiting.max)
        make_place(&visitors->waiting);
    put_last(&visitors->waiting, visitor);
}

bool visitors_work(struct visitors *visitors, struct visitor *visitor)
{
    struct visitor_crowd *working = &visitors->working;
    /* However greedy a network is, it leaves as many places free as it has. */
    if (visitor->crowd == NULL || working->by_network[visitor->network % PEER_NETWORKS] >= working->max - working->n)
        return false;
    take_out(visitor);
    put_last(working, visitor);
    return true;
}

uint32_t visitor_network(const struct visitor *visitor)
{
    return visitor->network;
}

bool visitor_is_there(const struct visitor *visitor)
{
    struct pollfd end = {.fd = visitor->socket, .events = POLLRDHUP};
    return poll(&end, 1, 0) == 0;
}

void visitors_leave(struct visitors *visitors, struct visitor *visitor)
{
    (void)visitors;
    take_out(visitor);
    free(visitor);
}
