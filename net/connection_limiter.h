/* Connection limits for a libmicrohttpd server. A new connection is never refused. At the limit, it evicts a
 * connection of the network that has the most, so a client that opens thousands of connections evicts only its own.
 * Within that network, the connection that has been idle longest is evicted, so idle connections cannot lock out other
 * clients.
 *
 *   connection_limiter_add --> waiting (evictable) --connection_limiter_protect--> working (never evicted)
 *                                   ^-------------connection_limiter_record_activity---------'
 *
 * All functions run on the server's thread. */
#ifndef LAPSE_NET_CONNECTION_LIMITER_H
#define LAPSE_NET_CONNECTION_LIMITER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/types.h>

#include "base/result.h"
#include "net/peer_network.h"

/* Number of connections that the server must allow beyond `max`, because an evicted connection is closed only when the
 * server next polls it. */
#define CONNECTION_LIMITER_SLACK 64u

struct limited_connection;
TAILQ_HEAD(limited_connection_queue, limited_connection);

/* A set of connections: either the evictable ones or those with a response in progress. */
struct limited_connection_pool {
    struct limited_connection_queue all; /* Ordered by idle time, longest first. */
    uint32_t n, max;
    uint32_t by_network[PEER_NETWORKS];
};

struct connection_limiter {
    struct limited_connection_pool waiting, working;
};

/* Sets the limits. `max_working` is in addition to `max`, and is 0 if the server always responds immediately. */
void connection_limiter_init(struct connection_limiter *limiter, uint32_t max, uint32_t max_working);
/* Registers a new connection. The server keeps ownership of the socket. Eviction shuts the socket down, which appears
 * to the server as a close by the client. All clients of a Unix socket count as one network. */
struct limited_connection *connection_limiter_add(struct connection_limiter *limiter, int socket,
                                                  const struct sockaddr *client);
/* Records activity on the connection, which moves it to the end of the eviction order. */
void connection_limiter_record_activity(struct connection_limiter *limiter, struct limited_connection *connection);
/* Protects a connection from eviction while a slow response is being prepared, until connection_limiter_record_activity
 * or connection_limiter_remove. Returns false if the connection has been evicted, or if too many responses are in
 * progress in total or for its network. */
bool connection_limiter_protect(struct connection_limiter *limiter,
                                struct limited_connection *connection) LAPSE_MUST_USE;
/* Records a request. Returns the milliseconds since the previous one, or since the connection was added, including any
 * pause of the machine. The intervals are contiguous, so each pause is part of exactly one result. */
int64_t limited_connection_record_request(struct limited_connection *connection);
/* Returns the hash that identifies the client's source network (net/peer_network.h). */
uint32_t limited_connection_network(const struct limited_connection *connection);
/* Works like peer_user_find (net/peer_user.h), but queries the kernel only until it has identified the user, because
 * the creator of a socket never changes. */
bool limited_connection_find_user(struct limited_connection *connection, uid_t *uid);
/* Returns true if the client is still connected. */
bool limited_connection_is_open(const struct limited_connection *connection);
void connection_limiter_remove(struct connection_limiter *limiter, struct limited_connection *connection);

#endif
