/* Connections of a server that isn't ours (libmicrohttpd). A new connection is never refused. When there are too many,
 * a connection of the network that has the most is evicted, so a client that opens thousands only evicts its own. Among
 * those, the one that has been silent longest is evicted: silent connections keep nobody out.
 *
 *   entered, silent --heard--> last in line again --works--> an answer is being made: it is never evicted
 *
 * All on the server's one thread. */
#ifndef LAPSE_NET_VISITORS_H
#define LAPSE_NET_VISITORS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include "base/result.h"
#include "net/peer_network.h"

/* How many connections the server must allow beyond `max`: an evicted one is gone only when the server next looks at
 * it. */
#define VISITORS_LEAVING 64u

struct visitor;
TAILQ_HEAD(visitor_queue, visitor);

/* Either the connections that may be evicted, or those that are being answered. */
struct visitor_crowd {
    struct visitor_queue all; /* the longest silent first */
    uint32_t n, max;
    uint32_t by_network[PEER_NETWORKS];
};

struct visitors {
    struct visitor_crowd waiting, working;
};

/* `max_working` is in addition to `max`; 0 if answers are made at once. */
void visitors_init(struct visitors *visitors, uint32_t max, uint32_t max_working);
/* The server still owns the socket. An evicted connection's socket is shut down, which the server sees as the client
 * closing it. */
struct visitor *visitors_enter(struct visitors *visitors, int socket);
/* The client has sent a request. */
void visitors_heard(struct visitors *visitors, struct visitor *visitor);
/* Protects a connection from eviction while a slow answer is being made for it, until visitors_heard() or until it
 * leaves. Returns false if too many are being answered, in all or for its network, or if it is already evicted. */
bool visitors_work(struct visitors *visitors, struct visitor *visitor) LAPSE_MUST_USE;
/* Returns the client's network. */
uint32_t visitor_network(const struct visitor *visitor);
/* Whether the client is still connected. */
bool visitor_is_there(const struct visitor *visitor);
void visitors_leave(struct visitors *visitors, struct visitor *visitor);

#endif
