#include "client/enforce/agent/connections/sockets.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"

struct question {
    struct nlmsghdr header;
    struct inet_diag_req_v2 about;
};

/* Buffer for one read. A listing takes several reads. */
union answer {
    struct nlmsghdr header;
    char bytes[16384];
};

bool sockets_open(struct sockets *sockets)
{
    *sockets = (struct sockets){.fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG)};
    return sockets->fd >= 0;
}

void sockets_close(struct sockets *sockets)
{
    if (sockets->fd >= 0)
        (void)close(sockets->fd);
    sockets->fd = -1;
}

/* --- Netlink requests --------------------------------------------------------------------------------------------- */

/* Builds a request. The kernel calls the local end the source. */
static struct question build_request(struct sockets *sockets, uint16_t type, uint16_t flags,
                                     const struct agent_connection *connection, uint64_t cookie)
{
    struct question question = {
        .header = {sizeof question, type, (uint16_t)(NLM_F_REQUEST | flags), ++sockets->asked, 0},
        .about = {.sdiag_family = (uint8_t)connection->family, .sdiag_protocol = IPPROTO_TCP, .idiag_states = ~0u}};
    struct inet_diag_sockid *id = &question.about.id;
    id->idiag_sport = htons(connection->server_port);
    id->idiag_dport = htons(connection->client_port);
    memcpy(id->idiag_src, connection->server, sizeof id->idiag_src);
    memcpy(id->idiag_dst, connection->client, sizeof id->idiag_dst);
    id->idiag_cookie[0] = (uint32_t)cookie;
    id->idiag_cookie[1] = (uint32_t)(cookie >> 32);
    return question;
}

/* Reads the next part of the response to the latest request. Returns 0 or an errno. */
static int receive_part(struct sockets *sockets, union answer *answer, ssize_t *len)
{
    do {
        *len = read(sockets->fd, answer, sizeof *answer);
        if (*len < 0 && errno != EINTR)
            return errno;
    } while (*len < (ssize_t)sizeof answer->header || answer->header.nlmsg_seq != sockets->asked);
    return 0;
}

/* Sends a request whose single response is ready when write returns. Returns 0 and fills `message`, or returns an
 * errno. */
static int query_kernel(struct sockets *sockets, const struct question *question, struct inet_diag_msg *message)
{
    union answer answer;
    ssize_t len;
    struct nlmsgerr fault;
    if (write(sockets->fd, question, sizeof *question) < 0)
        return errno;
    int failed = receive_part(sockets, &answer, &len);
    if (failed != 0)
        return failed;
    if (answer.header.nlmsg_type != NLMSG_ERROR) {
        memcpy(message, NLMSG_DATA(&answer.header), sizeof *message);
        return 0;
    }
    memcpy(&fault, NLMSG_DATA(&answer.header), sizeof fault);
    return -fault.error;
}

static uint64_t cookie_of(const struct inet_diag_msg *message)
{
    return message->id.idiag_cookie[0] | (uint64_t)message->id.idiag_cookie[1] << 32;
}

/* ---- One connection */

#define ANY_COOKIE UINT64_MAX

enum socket_presence sockets_lookup(struct sockets *sockets, const struct agent_connection *connection,
                                    struct socket_found *found)
{
    struct inet_diag_msg message;
    struct question question = build_request(sockets, SOCK_DIAG_BY_FAMILY, 0, connection, ANY_COOKIE);
    int failed = query_kernel(sockets, &question, &message);
    if (failed != 0)
        return failed == ENOENT ? SOCKET_ELSEWHERE : SOCKET_LOOKUP_FAILED;
    if (message.idiag_state == TCP_LISTEN || message.idiag_state == TCP_TIME_WAIT || message.idiag_state == TCP_CLOSE)
        return SOCKET_GONE;
    *found = (struct socket_found){cookie_of(&message), message.idiag_wqueue};
    return SOCKET_OPEN;
}

bool sockets_is_gone(struct sockets *sockets, const struct agent_connection *connection, uint64_t cookie)
{
    struct socket_found found;
    enum socket_presence presence = sockets_lookup(sockets, connection, &found);
    return presence == SOCKET_OPEN ? found.cookie != cookie : presence != SOCKET_LOOKUP_FAILED;
}

int sockets_destroy(struct sockets *sockets, const struct agent_connection *connection, uint64_t cookie)
{
    struct inet_diag_msg unused;
    struct question question = build_request(sockets, SOCK_DESTROY, NLM_F_ACK, connection, cookie);
    return cookie == ANY_COOKIE ? ENOENT : query_kernel(sockets, &question, &unused);
}

/* --- All connections ---------------------------------------------------------------------------------------------- */

/* Processes one part of a listing. Returns true at the end of the listing, and then sets `failed` to 0, or to an errno if the kernel aborted it. */
static bool process_part(struct nlmsghdr *header, uint32_t len,
                         void (*each)(void *arg, const struct agent_connection *connection, uint64_t cookie), void *arg,
                         int *failed)
{
    struct inet_diag_msg message;
    for (; NLMSG_OK(header, len); header = NLMSG_NEXT(header, len)) {
        if (header->nlmsg_type == NLMSG_DONE || header->nlmsg_type == NLMSG_ERROR) {
            int status; /* Both messages start with 0 or a negative errno. */
            memcpy(&status, NLMSG_DATA(header), sizeof status);
            *failed = -status;
            return true;
        }
        memcpy(&message, NLMSG_DATA(header), sizeof message);
        /* Dual-stack sockets report IPv4 addresses mapped into IPv6. */
        struct agent_connection connection = {.family = message.idiag_family,
                                              .client_port = ntohs(message.id.idiag_dport),
                                              .server_port = ntohs(message.id.idiag_sport)};
        memcpy(connection.client, message.id.idiag_dst, sizeof connection.client);
        memcpy(connection.server, message.id.idiag_src, sizeof connection.server);
        each(arg, &connection, cookie_of(&message));
    }
    return false;
}

int sockets_each(struct sockets *sockets,
                 void (*each)(void *arg, const struct agent_connection *connection, uint64_t cookie), void *arg)
{
    static const int families[] = {AF_INET, AF_INET6};
    union answer answer;
    ssize_t len = 0;
    int failed = 0;
    for (size_t i = 0; i < ARRAY_LEN(families) && failed == 0; i++) {
        const struct agent_connection any = {.family = families[i]};
        struct question question = build_request(sockets, SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &any, 0);
        question.about.idiag_states =
            1u << TCP_ESTABLISHED | 1u << TCP_FIN_WAIT1 | 1u << TCP_CLOSE_WAIT | 1u << TCP_CLOSING | 1u << TCP_LAST_ACK;
        failed = write(sockets->fd, &question, sizeof question) < 0 ? errno : receive_part(sockets, &answer, &len);
        while (failed == 0 && !process_part(&answer.header, (uint32_t)len, each, arg, &failed))
            failed = receive_part(sockets, &answer, &len);
    }
    return failed;
}
