/* Accepts the connections of a server that supports the PROXY protocol, because libmicrohttpd cannot read data before a
 * TLS handshake. A thread reads each load balancer's header, and then passes the socket to the server. */
#ifndef LAPSE_NET_HTTP1_PROXY_ACCEPTOR_H
#define LAPSE_NET_HTTP1_PROXY_ACCEPTOR_H

#include "net/proxy_protocol.h"

struct proxy_acceptor;

/* Takes over a non-blocking socket whose next byte is the client's first. It runs on the acceptor's thread, which
 * accepts nothing meanwhile. */
typedef void (*proxy_acceptor_cb)(void *arg, int socket, const struct sockaddr_storage *client);

/* Starts accepting on `listener`, which it takes over. `protocol` must outlive the acceptor. */
struct proxy_acceptor *proxy_acceptor_start(int listener, struct proxy_protocol *protocol, proxy_acceptor_cb accepted,
                                            void *arg);
/* Stops the thread, and closes the listener and the connections without a complete header. Accepts NULL. */
void proxy_acceptor_stop(struct proxy_acceptor *acceptor);

#endif
