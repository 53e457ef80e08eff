/* Sets how soon the kernel closes a TCP connection whose peer does not respond, and measures the age of input.
 * Errors are ignored, because the socket may have been closed already. The keepalive settings take effect only if
 * SO_KEEPALIVE is set. */
#ifndef LAPSE_NET_TCP_SOCKET_H
#define LAPSE_NET_TCP_SOCKET_H

#include <stdint.h>

/* Makes the kernel close the connection if the peer accepts no data or probe for `timeout_ms`. An idle connection gets
 * a probe each second after `probe_after_ms`, which is rounded down to whole seconds, but to at least one. */
void tcp_socket_set_timeout(int fd, uint32_t probe_after_ms, uint32_t timeout_ms);
/* Lets the peer leave its input unread for any time. It removes the timeout, which closes such a connection even though
 * the peer acknowledges every window probe. A dead peer of an idle connection is detected within two minutes. */
void tcp_socket_allow_backpressure(int fd);
/* Returns a lower bound of the time since the kernel last received data. Returns -1 if it has received none, or after
 * an error. */
int64_t tcp_socket_input_age_ms(int fd);

#endif
