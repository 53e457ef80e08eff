/* The client's TCP connection, as its proxy tells of it: both ends as the proxy's own socket has them, and what is
 * spoken on it, with a blank between each.
 *
 *   10.2.0.7 51123 10.0.0.1 443 HTTP/1.1
 *   nginx: $realip_remote_addr $realip_remote_port $server_addr $server_port $server_protocol
 *
 * Pure. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_MAP_CONNECTION_H
#define LAPSE_CLIENT_ENFORCE_AGENT_MAP_CONNECTION_H

#include "base/bytes.h"

/* As the proxy wrote it; borrowed. */
struct agent_told_end {
    struct slice address;
    uint32_t port; /* 0: none, or not a port */
};
struct agent_told_connection {
    struct agent_told_end client, server;
    struct slice protocol;
};

struct agent_connection {
    int family; /* AF_INET, AF_INET6; 0: not known */
    uint8_t client[16], server[16];
    uint16_t client_port, server_port;
    bool in_turn; /* HTTP/1: a request begins when the one before it has been answered */
};

void agent_connection_split(struct slice text, struct agent_told_connection *told);
/* False when it is malformed. A client on a Unix socket (nginx: "unix:") and one that speaks HTTP/3 have no TCP
 * connection; one at a link-local address has none that can be found. */
bool agent_connection_take(const struct agent_told_connection *told, struct agent_connection *connection);

#endif
