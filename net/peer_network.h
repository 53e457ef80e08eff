/* Groups clients by source network, so that scarce capacity is shared fairly among networks instead of connections. */
#ifndef LAPSE_NET_PEER_NETWORK_H
#define LAPSE_NET_PEER_NETWORK_H

#include <stdint.h>
#include <sys/socket.h>

/* Number of slots in a per-network table, whose index is peer_network() % PEER_NETWORKS. */
#define PEER_NETWORKS 4096u

/* Returns a nonzero hash of an IPv4 address, or of the /48 prefix of an IPv6 address, because one attacker can easily
 * obtain a whole /48. The hash is seeded per process, so an attacker cannot search for an address that collides with
 * another client's. */
uint32_t peer_network(const struct sockaddr *address);

#endif
