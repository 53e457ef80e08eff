/* Listening sockets: TCP, and Unix sockets with their files. */
#ifndef LAPSE_NET_LISTEN_H
#define LAPSE_NET_LISTEN_H

#include <stdint.h>

#include "base/result.h"

/* Listens at "127.0.0.1:7480", "[::1]:7480" or "unix:/run/lapse-agent/http.sock"; a Unix one with mode 0660. [::] means
 * IPv4, too. Port 0: any. UNAVAILABLE, INVALID_ARGUMENT. */
lapse_result listen_open(const char *address, int *fd, struct lapse_error *error) LAPSE_MUST_USE;
/* Listens at a host, which may be a name with several addresses: the first that works is used. An IPv6 address means
 * IPv6 only. Fails with UNAVAILABLE; the message names `setting`. */
lapse_result listen_open_host(const char *setting, const char *host, uint16_t port, int *fd,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* 0 for a Unix socket. */
uint16_t listen_port(int fd);
/* Removes a Unix socket that a dead process left behind. UNAVAILABLE if a live process answers there, or something
 * other than a socket is in the way. Does nothing for other addresses. */
lapse_result listen_clear(const char *address, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes a Unix socket's file. */
void listen_remove(const char *address);

#endif
