/* Groups clients by network: when there isn't room for all, each network gets a share, not each connection. */
#ifndef LAPSE_NET_PEER_NETWORK_H
#define LAPSE_NET_PEER_NETWORK_H

#include <stdint.h>
#include <sys/socket.h>

/* The number of slots in tables that are indexed by a network's number % PEER_NETWORKS. */
#define PEER_NETWORKS 4096u

/* Returns a number for an IPv4 address, or for the /48 of an IPv6 address: anybody can get a /48, with 65,536 networks
 * in it. The numbers differ in each process, so nobody can search for an address that shares a slot with somebody
 * else's. Never 0. */
uint32_t peer_network(const struct sockaddr *address);

#endif
