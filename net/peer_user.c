#include "net/peer_user.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union address {
    struct sockaddr any;
    struct sockaddr_in in;
    struct sockaddr_in6 in6;
};

struct diag_query {
    struct nlmsghdr header;
    struct inet_diag_req_v2 about;
};

static void put_endpoint(const union address *end, __be32 address[4], __be16 *port)
{
    bool v6 = end->any.sa_family == AF_INET6;
    *port = v6 ? end->in6.sin6_port : end->in.sin_port;
    memcpy(address, v6 ? (const void *)&end->in6.sin6_addr : (const void *)&end->in.sin_addr, v6 ? 16 : 4);
}

/* Builds a sock_diag(7) query for the peer's socket. */
static struct diag_query build_query(const union address *peer, const union address *own)
{
    struct diag_query diag_query = {.header = {sizeof diag_query, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 1, 0},
                                    .about = {.sdiag_family = (uint8_t)peer->any.sa_family,
                                              .sdiag_protocol = IPPROTO_TCP,
                                              .idiag_states = ~0u,
                                              .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}};
    put_endpoint(peer, diag_query.about.id.idiag_src, &diag_query.about.id.idiag_sport);
    put_endpoint(own, diag_query.about.id.idiag_dst, &diag_query.about.id.idiag_dport);
    return diag_query;
}

/* Sends the query. The read does not block, because the kernel has responded by the time write returns. */
static bool query_kernel(const struct diag_query *diag_query, struct inet_diag_msg *found)
{
    union {
        struct nlmsghdr header;
        char bytes[4096];
    } response;
    int kernel = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    bool succeeded = kernel >= 0 && write(kernel, diag_query, sizeof *diag_query) == (ssize_t)sizeof *diag_query &&
                     read(kernel, &response, sizeof response) >= (ssize_t)NLMSG_LENGTH(sizeof *found) &&
                     response.header.nlmsg_type == SOCK_DIAG_BY_FAMILY;
    if (succeeded)
        memcpy(found, NLMSG_DATA(&response.header), sizeof *found);
    if (kernel >= 0)
        (void)close(kernel);
    return succeeded;
}

/* Finds the owner of the peer's TCP socket. Three cases must be rejected:
 * - A socket that its process has closed reports UID 0 (root) and has no inode.
 * - If the socket no longer exists, the kernel may return a socket that listens on, or is connecting from, the same
 *   port.
 * - Another process may have reused the port pair. That is impossible while the local socket is connected, so this is
 *   checked last. */
static bool find_on_tcp(int fd, uid_t *uid)
{
    union address own, peer;
    struct inet_diag_msg found;
    socklen_t own_len = sizeof own, peer_len = sizeof peer;
    if (getsockname(fd, &own.any, &own_len) != 0 || getpeername(fd, &peer.any, &peer_len) != 0 ||
        (peer.any.sa_family != AF_INET && peer.any.sa_family != AF_INET6))
        return false;
    const struct diag_query diag_query = build_query(&peer, &own);
    if (!query_kernel(&diag_query, &found) || found.idiag_inode == 0 || found.idiag_state == TCP_LISTEN ||
        found.idiag_state == TCP_SYN_SENT || getpeername(fd, &peer.any, &peer_len) != 0)
        return false;
    *uid = found.idiag_uid;
    return true;
}

bool peer_user_find(int fd, uid_t *uid)
{
    struct ucred peer;
    socklen_t len = sizeof peer;
    int family = AF_UNSPEC;
    socklen_t family_len = sizeof family;
    if (getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &family_len) != 0)
        return false;
    if (family != AF_UNIX)
        return find_on_tcp(fd, uid);
    bool succeeded = getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0;
    if (succeeded)
        *uid = peer.uid;
    return succeeded;
}
