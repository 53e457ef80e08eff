/* TCP sockets of this machine's kernel, as sock_diag(7) finds, lists and closes them: by the addresses of both ends, and
 * by the cookie that the kernel gives to a socket and never to another.
 *
 * Whoever listens at the near end is found where a connection is not: so it can be told whether a connection is gone or
 * was never in this network namespace. Once open, only write(2) and read(2) are used, which is all that a confined
 * process has. One thread at a time. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_CONNECTIONS_SOCKETS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_CONNECTIONS_SOCKETS_H

#include "client/enforce/agent/map/connection.h"

struct sockets {
    int fd; /* -1: closed */
    uint32_t asked;
};

enum socket_presence {
    SOCKET_OPEN,
    SOCKET_GONE,      /* somebody listens there, and this connection isn't there (any more) */
    SOCKET_ELSEWHERE, /* nobody does: the proxy may be in another network namespace */
    SOCKET_UNCLEAR    /* the kernel could not answer */
};

struct socket_found {
    uint64_t cookie;
    uint32_t unconfirmed; /* bytes that its other end has not confirmed, also those not sent yet */
};

/* False with errno. */
bool sockets_open(struct sockets *sockets);
void sockets_close(struct sockets *sockets); /* accepts a closed one */
/* `found` is filled for SOCKET_OPEN. */
enum socket_presence sockets_look(struct sockets *sockets, const struct agent_connection *connection,
                                  struct socket_found *found);
/* Whether one that was there once is not any more, for sure. */
bool sockets_is_gone(struct sockets *sockets, const struct agent_connection *connection, uint64_t cookie);
/* Needs CAP_NET_ADMIN. Both ends see an error, and nothing that waits to be sent is sent. 0, or an errno: ENOENT: there
 * is none with this cookie; EPERM; EOPNOTSUPP: the kernel was built without INET_DIAG_DESTROY. */
int sockets_destroy(struct sockets *sockets, const struct agent_connection *connection, uint64_t cookie);
/* Calls back for each connection, in whatever state, that is there. 0 or an errno. */
int sockets_each(struct sockets *sockets,
                 void (*each)(void *arg, const struct agent_connection *connection, uint64_t cookie), void *arg);

#endif
