/* TCP counts the received bytes. A Unix socket has no such counter, but each read lowers its offset for MSG_PEEK. */
#include "net/receive_mark.h"

#include <linux/tcp.h> /* libc's struct tcp_info lacks tcpi_bytes_received. */
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

static uint64_t count_unread(int fd)
{
    int n = 0;
    return ioctl(fd, FIONREAD, &n) == 0 && n > 0 ? (uint64_t)n : 0;
}

/* The result includes 1 for a FIN. */
static uint64_t count_received(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof info;
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 ? info.tcpi_bytes_received : 0;
}

uint64_t receive_mark_set(int fd, bool is_unix)
{
    const int offset = 1;
    if (is_unix)
        return setsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &offset, sizeof offset) == 0 ? (uint64_t)offset : 0;
    /* In this order, data that arrives between the two calls can only lower the mark. */
    const uint64_t received = count_received(fd), unread = count_unread(fd);
    return received > unread ? received - unread : 0;
}

bool receive_mark_is_passed(int fd, bool is_unix, uint64_t mark)
{
    int offset = 0;
    socklen_t len = sizeof offset;
    if (!is_unix)
        return count_received(fd) > mark + 1;
    return count_unread(fd) > 0 || (getsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &offset, &len) == 0 && offset < (int)mark);
}
