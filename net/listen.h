/* Listening TCP and Unix sockets. */
#ifndef LAPSE_NET_LISTEN_H
#define LAPSE_NET_LISTEN_H

#include <stdint.h>

#include "base/result.h"

struct uv_stream_s;

/* Number of connections that may wait to be accepted. The kernel caps it at net.core.somaxconn. If the backlog is full,
 * a TCP client retries only after a second, and the non-blocking client of a Unix socket, such as nginx, fails. */
#define LISTEN_BACKLOG 4096

/* Listens on an address such as "127.0.0.1:7480", "[::1]:7480" or "unix:/run/lapse-agent/http.sock". [::] includes
 * IPv4, and port 0 selects a free port. Returns INVALID_ARGUMENT for a malformed address and UNAVAILABLE if the socket
 * cannot be opened. The caller closes `*fd`. */
lapse_result listen_open(const char *address, int *fd, struct lapse_error *error) LAPSE_MUST_USE;
/* Listens on the first usable address of `host`, which may be a name. An IPv6 address excludes IPv4. Returns
 * UNAVAILABLE with a message that names `setting`. */
lapse_result listen_open_host(const char *setting, const char *host, uint16_t port, int *fd,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts a connection from the backlog of a listening libuv handle, without blocking. Returns a socket that the caller
 * owns, or -1 if the backlog is empty, the handle is closing, or an error occurs.
 *
 * Since version 1.45, libuv accepts only one connection in each loop iteration, so a connection callback uses this
 * function for the others. libuv still handles errors, such as a lack of file descriptors, in the next iteration. */
int listen_accept(const struct uv_stream_s *listener);
/* Returns the socket's local port, or 0 for a Unix socket. */
uint16_t listen_port(int fd);
/* Removes a stale Unix socket file. Returns UNAVAILABLE if another process is listening on it or the file is not a
 * socket. Does nothing for TCP addresses. */
lapse_result listen_clear(const char *address, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes a Unix socket's file. */
void listen_remove(const char *address);

/* Limits the socket buffers of the connections that the listening socket `fd` accepts, which could otherwise grow to
 * megabytes each. Output that the client does not read for `timeout_ms` is discarded, even after the server has closed
 * the socket. Use it for ports that receive only small requests. */
void listen_limit_buffers(int fd, unsigned timeout_ms);

#endif
