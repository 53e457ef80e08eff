#include "net/tcp_socket.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

/* Probes begin well before a NAT gateway or a load balancer drops an idle connection, which some do after 4 minutes. */
#define KEEPALIVE_IDLE_S 60
#define KEEPALIVE_INTERVAL_S 10
#define KEEPALIVE_PROBES 6 /* The kernel ignores this number while TCP_USER_TIMEOUT is set. */

static void configure_timeouts(int fd, unsigned user_timeout_ms, unsigned idle_s, unsigned interval_s)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &user_timeout_ms, sizeof user_timeout_ms);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof interval_s);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &(int){KEEPALIVE_PROBES}, sizeof(int));
}

void tcp_socket_set_timeout(int fd, uint32_t probe_after_ms, uint32_t timeout_ms)
{
    configure_timeouts(fd, timeout_ms, probe_after_ms < 1000 ? 1 : probe_after_ms / 1000, 1);
}

void tcp_socket_allow_backpressure(int fd)
{
    configure_timeouts(fd, 0, KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S);
}
