/* A preloaded library that gives SOCK_DESTROY the results of Linux 5.15 for sockets that their process has closed. The
 * request fails for a time-wait record, and succeeds for an orphan, which remains. The library uses only read and
 * write, because the agent's privileged helper may make no other system call. */
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define TIME_WAIT_TIMER 3

struct request {
    struct nlmsghdr header;
    struct inet_diag_req_v2 about;
};

/* Only the privileged helper destroys sockets, and it has one thread. */
static int answered_fd = -1;
static struct {
    struct nlmsghdr header;
    struct nlmsgerr result;
} answer;

ssize_t write(int fd, const void *data, size_t len)
{
    struct request request = {0};
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg socket;
        char attributes[4096];
    } found;
    if (len == sizeof request)
        memcpy(&request, data, len);
    if (request.header.nlmsg_len != sizeof request || request.header.nlmsg_type != SOCK_DESTROY)
        return syscall(SYS_write, fd, data, len);
    request.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
    request.header.nlmsg_flags = NLM_F_REQUEST;
    if (syscall(SYS_write, fd, &request, len) < 0 || syscall(SYS_read, fd, &found, sizeof found) < 0 ||
        found.header.nlmsg_type != SOCK_DIAG_BY_FAMILY || found.socket.idiag_inode != 0)
        return syscall(SYS_write, fd, data, len);
    answered_fd = fd;
    answer.header = (struct nlmsghdr){sizeof answer, NLMSG_ERROR, 0, request.header.nlmsg_seq, 0};
    answer.result.error = found.socket.idiag_timer == TIME_WAIT_TIMER ? -EOPNOTSUPP : 0;
    return (ssize_t)len;
}

ssize_t read(int fd, void *data, size_t len)
{
    if (fd != answered_fd)
        return syscall(SYS_read, fd, data, len);
    answered_fd = -1;
    memcpy(data, &answer, sizeof answer);
    return sizeof answer;
}
