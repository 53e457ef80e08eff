/* Finds which local user is at the other end of a connection. The address doesn't tell, since every local user can
 * reach loopback. The kernel reports the user who created the socket. */
#ifndef LAPSE_NET_PEER_USER_H
#define LAPSE_NET_PEER_USER_H

#include <stdbool.h>
#include <sys/types.h>

/* A Unix socket's peer, or that of a TCP connection within this machine. False: the kernel doesn't know, or the other
 * end has been closed already. */
bool peer_user_find(int fd, uid_t *uid);

#endif
