#include "net/listen.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <uv.h>

#include "base/bytes.h"
#include "base/check.h"
#include "net/host_port.h"

#define UNIX_PREFIX "unix:"

static const char *path_of(const char *address)
{
    return strncmp(address, UNIX_PREFIX, strlen(UNIX_PREFIX)) == 0 ? address + strlen(UNIX_PREFIX) : NULL;
}

/* Returns a listening socket, or -1 with errno set. */
static int open_socket(const struct sockaddr *address, socklen_t len, bool only_v6)
{
    int on = 1;
    int fd = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && address->sa_family != AF_UNIX) {
        /* Allow binding the port immediately after a restart. */
        (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
        /* Accepted connections inherit TCP_NODELAY. Without it, each short TLS message could wait 40 ms for a delayed
         * ACK. */
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    }
    if (fd >= 0 && address->sa_family == AF_INET6 && only_v6)
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
    if (fd < 0 || (bind(fd, address, len) == 0 && listen(fd, LISTEN_BACKLOG) == 0))
        return fd;
    int cause = errno;
    (void)close(fd);
    errno = cause;
    return -1;
}

static lapse_result open_host(const char *setting, const char *host, uint16_t port, bool is_name, int *fd,
                              struct lapse_error *error)
{
    const struct addrinfo hints = {.ai_flags = AI_PASSIVE | AI_NUMERICSERV | (is_name ? 0 : AI_NUMERICHOST),
                                   .ai_socktype = SOCK_STREAM};
    struct addrinfo *addresses = NULL;
    char service[sizeof "65535"];
    (void)snprintf(service, sizeof service, "%u", (unsigned)port);
    int status = getaddrinfo(host, service, &hints, &addresses), socket_fd = -1;
    if (status != 0 && !is_name)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s:%s is not a valid address to listen on", host, service);
    if (status != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s: %s", setting, host, gai_strerror(status));
    for (const struct addrinfo *at = addresses; at != NULL && socket_fd < 0; at = at->ai_next)
        socket_fd = open_socket(at->ai_addr, at->ai_addrlen, is_name);
    int cause = errno;
    freeaddrinfo(addresses);
    if (socket_fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s port %s: %s", setting, host, service, strerror(cause));
    *fd = socket_fd;
    return lapse_ok();
}

lapse_result listen_open_host(const char *setting, const char *host, uint16_t port, int *fd, struct lapse_error *error)
{
    return open_host(setting, host, port, true, fd, error);
}

lapse_result listen_clear(const char *address, struct lapse_error *error)
{
    struct sockaddr_un unix_address = {.sun_family = AF_UNIX};
    struct stat file;
    const char *path = path_of(address);
    if (path != NULL && !slice_to_cstr(slice_str(path), unix_address.sun_path, sizeof unix_address.sun_path))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not a valid address to listen on", address);
    if (path == NULL || lstat(path, &file) != 0)
        return lapse_ok();
    if (!S_ISSOCK(file.st_mode))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s exists and is not a socket: move it away", address);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    const int cause =
        fd >= 0 && connect(fd, (const struct sockaddr *)&unix_address, sizeof unix_address) == 0 ? 0 : errno;
    if (fd >= 0)
        (void)close(fd);
    if (cause == EACCES)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "%s: no permission for this socket of user ID %u; remove it if its process has exited",
                          address, (unsigned)file.st_uid);
    if (fd >= 0 && cause != ECONNREFUSED)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: another process listens there", address);
    if (unlink(path) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot remove the stale socket %s: %s", address, strerror(errno));
    return lapse_ok();
}

lapse_result listen_open(const char *address, int *fd, struct lapse_error *error)
{
    struct sockaddr_un unix_address = {.sun_family = AF_UNIX};
    const char *path = path_of(address);
    if (path == NULL) {
        char host[HOST_SIZE];
        const struct host_port_parts parts = host_port_split(slice_str(address));
        if (parts.port < 0 || !slice_to_cstr(parts.host, host, sizeof host))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not a valid address to listen on", address);
        return open_host("can't listen", host, (uint16_t)parts.port, false, fd, error);
    }
    lapse_result result = listen_clear(address, error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(slice_to_cstr(slice_str(path), unix_address.sun_path, sizeof unix_address.sun_path));
    int socket_fd = open_socket((const struct sockaddr *)&unix_address, sizeof unix_address, false);
    if (socket_fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "can't listen on %s: %s", address, strerror(errno));
    *fd = socket_fd;
    return lapse_ok();
}

int listen_accept(const uv_stream_t *listener)
{
    uv_os_fd_t fd;
    if (uv_fileno((const uv_handle_t *)listener, &fd) != 0)
        return -1;
    return accept4(fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
}

uint16_t listen_port(int fd)
{
    struct sockaddr_storage address;
    socklen_t len = sizeof address;
    CHECK(getsockname(fd, (struct sockaddr *)&address, &len) == 0);
    if (address.ss_family == AF_UNIX)
        return 0;
    return ntohs(address.ss_family == AF_INET6 ? ((struct sockaddr_in6 *)&address)->sin6_port
                                               : ((struct sockaddr_in *)&address)->sin_port);
}

void listen_remove(const char *address)
{
    const char *path = path_of(address);
    if (path != NULL)
        (void)unlink(path);
}

void listen_limit_buffers(int fd, unsigned timeout_ms)
{
    /* Unlike a small send buffer, a limit on unsent output does not slow down a distant client. */
    const int receive_bytes = 32 * 1024, unsent_bytes = 16 * 1024;
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &receive_bytes, sizeof receive_bytes);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes, sizeof unsent_bytes);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
}
