/* Identifies the local user at the other end of a connection. The address is not sufficient, because every local user
 * can connect to loopback. The kernel reports the user who created the peer's socket. */
#ifndef LAPSE_NET_PEER_USER_H
#define LAPSE_NET_PEER_USER_H

#include <stdbool.h>
#include <sys/types.h>

/* Finds the peer's UID for a Unix socket or for a TCP connection within this machine. Returns false if the kernel
 * cannot identify the peer or the peer has already closed its socket. */
bool peer_user_find(int fd, uid_t *uid);

#endif
