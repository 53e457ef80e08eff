#include "net/tcp_socket.h"

#include <linux/tcp.h> /* libc's struct tcp_info lacks tcpi_data_segs_in. */
#include <netinet/in.h>
#include <sys/socket.h>

/* Probes begin well before a NAT gateway or a load balancer drops an idle connection, which some do after 4 minutes. */
#define KEEPALIVE_IDLE_S 60
#define KEEPALIVE_INTERVAL_S 10
#define KEEPALIVE_PROBES 6 /* The kernel ignores this number while TCP_USER_TIMEOUT is set. */
/* The kernel measures the times in struct tcp_info in ticks of at most this length. */
#define KERNEL_TICK_MS 10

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

int64_t tcp_socket_input_age_ms(int fd)
{
    struct tcp_info info = {0};
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}) != 0 || info.tcpi_data_segs_in == 0)
        return -1;
    return info.tcpi_last_data_recv > KERNEL_TICK_MS ? info.tcpi_last_data_recv - KERNEL_TICK_MS : 0;
}
