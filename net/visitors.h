/* Connection limits for a libmicrohttpd server. A *visitor* is one client connection. A new connection is never
 * refused. At the limit, it evicts a connection of the network that has the most, so a client that opens thousands of
 * connections evicts only its own. Within that network, the connection that has been idle longest is evicted, so idle
 * connections cannot lock out other clients.
 *
 *   visitors_enter --> waiting (evictable) --visitors_work--> working (never evicted)
 *                         ^-------------visitors_record_activity------------'
 *
 * All functions run on the server's thread. */
#ifndef LAPSE_NET_VISITORS_H
#define LAPSE_NET_VISITORS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/types.h>

#include "base/result.h"
#include "net/peer_network.h"

/* Number of connections that the server must allow beyond `max`, because an evicted connection is closed only when the
 * server next polls it. */
#define VISITORS_LEAVING 64u

struct visitor;
TAILQ_HEAD(visitor_queue, visitor);

/* A set of connections: either the evictable ones or those with a response in progress. */
struct visitor_pool {
    struct visitor_queue all; /* Ordered by idle time, longest first. */
    uint32_t n, max;
    uint32_t by_network[PEER_NETWORKS];
};

struct visitors {
    struct visitor_pool waiting, working;
};

/* Sets the limits. `max_working` is in addition to `max`, and is 0 if the server always responds immediately. */
void visitors_init(struct visitors *visitors, uint32_t max, uint32_t max_working);
/* Registers a new connection. The server keeps ownership of the socket. Eviction shuts the socket down, which appears
 * to the server as a close by the client. All clients of a Unix socket count as one network. */
struct visitor *visitors_enter(struct visitors *visitors, int socket, const struct sockaddr *client);
/* Records activity on the connection, which moves it to the end of the eviction order. */
void visitors_record_activity(struct visitors *visitors, struct visitor *visitor);
/* Protects a connection from eviction while a slow response is being prepared, until visitors_record_activity or
 * visitors_leave. Returns false if the connection has been evicted, or if too many responses are in progress in total
 * or for its network. */
bool visitors_work(struct visitors *visitors, struct visitor *visitor) LAPSE_MUST_USE;
/* Returns the hash that identifies the client's source network (net/peer_network.h). */
uint32_t visitor_network(const struct visitor *visitor);
/* Works like peer_user_find (net/peer_user.h), but queries the kernel only until it has identified the user, because
 * the creator of a socket never changes. */
bool visitor_find_user(struct visitor *visitor, uid_t *uid);
/* Returns true if the client is still connected. */
bool visitor_is_there(const struct visitor *visitor);
void visitors_leave(struct visitors *visitors, struct visitor *visitor);

#endif
