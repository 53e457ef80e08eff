/* The PROXY protocol on a TLS listener. */
#ifndef LAPSE_NET_TLS_TLS_PROXY_PROTOCOL_H
#define LAPSE_NET_TLS_TLS_PROXY_PROTOCOL_H

#include "net/proxy_protocol.h"
#include "net/tls/tls.h"

/* Requires a header on each new connection from a load balancer, within the handshake timeout. The accept callback
 * still receives the load balancer's address, and on_open receives the client's. `protocol` must outlive the listener
 * and its streams. */
void tls_listener_set_proxy_protocol(struct tls_listener *listener, struct proxy_protocol *protocol);

#endif
