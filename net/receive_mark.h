/* Detects that data has arrived on a TCP or Unix stream socket, even if a library has read and discarded it, and even
 * after the peer has closed or reset the connection. Linux only. The thread that reads the socket must call both
 * functions, and must never read it with MSG_PEEK. */
#ifndef LAPSE_NET_RECEIVE_MARK_H
#define LAPSE_NET_RECEIVE_MARK_H

#include <stdbool.h>
#include <stdint.h>

/* Returns a mark for the position up to which `fd` has been read. It replaces the socket's previous mark. */
uint64_t receive_mark_set(int fd, bool is_unix);
/* Returns true if `fd` has received data beyond `mark`. On TCP, it can miss two bytes. */
bool receive_mark_is_passed(int fd, bool is_unix, uint64_t mark);

#endif
