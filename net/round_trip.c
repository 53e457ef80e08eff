#include "net/round_trip.h"

#include <linux/tcp.h> /* libc's struct tcp_info lacks tcpi_min_rtt. */
#include <netinet/in.h>
#include <sys/socket.h>

#define STATE_ESTABLISHED 1

int64_t round_trip_us(int fd)
{
    struct tcp_info info = {.tcpi_min_rtt = UINT32_MAX};
    socklen_t len = sizeof info;
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0 || info.tcpi_state != STATE_ESTABLISHED)
        return 0;
    uint32_t trip_us = info.tcpi_min_rtt != UINT32_MAX ? info.tcpi_min_rtt : info.tcpi_rtt;
    return trip_us > 0 ? trip_us : 1;
}
