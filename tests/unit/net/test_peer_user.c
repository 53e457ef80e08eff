/* Tests identifying the user at the other end of a local connection. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "net/peer_user.h"
#include "tests/unit/unit.h"

#define SOMEBODY 65534

/* Forks a child that connects as `uid` and runs until it is killed. With `closes`, it closes the connection
 * immediately. */
static pid_t connect_as(uid_t uid, const struct sockaddr *address, socklen_t len, bool closes)
{
    pid_t child = fork();
    expect_geq(child, 0);
    if (child > 0)
        return child;
    int fd = setuid(uid) == 0 ? socket(address->sa_family, SOCK_STREAM, 0) : -1;
    if (connect(fd, address, len) != 0 || send(fd, "x", 1, 0) != 1)
        _exit(1);
    if (closes)
        (void)close(fd);
    for (;;)
        (void)pause();
}

/* Makes a local connection as `uid`, and looks up the user at its client end. Returns false if the user is unknown. */
static bool find_peer_user(int family, uid_t uid, bool closes, uid_t *found)
{
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_addr = in6addr_loopback};
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *address = family == AF_INET6 ? (struct sockaddr *)&v6 : (struct sockaddr *)&v4;
    socklen_t len = family == AF_INET6 ? sizeof v6 : sizeof v4;
    char byte[2];
    int listener = socket(family, SOCK_STREAM, 0);
    if (bind(listener, address, len) != 0)
        unit_skip("there is no IPv6 here");
    expect(listen(listener, 1) == 0 && getsockname(listener, address, &len) == 0);
    pid_t child = connect_as(uid, address, len, closes);
    int fd = accept(listener, NULL, NULL);
    expect_eq(recv(fd, byte, 1, 0), 1);
    expect(!closes || recv(fd, byte, 1, 0) == 0);
    bool known = peer_user_find(fd, found);
    (void)close(fd), (void)close(listener), (void)kill(child, SIGKILL), (void)waitpid(child, NULL, 0);
    return known;
}

Test(peer_user, returns_the_user_who_connected)
{
    uid_t found = 1;
    expect(find_peer_user(AF_INET, getuid(), false, &found));
    expect_eq(found, getuid());
    if (getuid() != 0)
        unit_skip("only root can be somebody else");
    expect(find_peer_user(AF_INET, SOMEBODY, false, &found));
    expect_eq(found, SOMEBODY);
    expect(find_peer_user(AF_INET6, SOMEBODY, false, &found));
    expect_eq(found, SOMEBODY);
}

Test(peer_user, does_not_return_root_when_the_socket_was_closed)
{
    uid_t found;
    expect_not(find_peer_user(AF_INET, getuid() == 0 ? SOMEBODY : getuid(), true, &found),
               "the kernel reports UID 0 for an orphaned socket");
}

static int bound_to(struct sockaddr_in *address)
{
    const int on = 1;
    socklen_t len = sizeof *address;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    expect_eq(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on), 0);
    expect(bind(fd, (struct sockaddr *)address, len) == 0 && getsockname(fd, (struct sockaddr *)address, &len) == 0);
    return fd;
}

/* The peer chooses its port, closes the socket, and makes the kernel discard it after a second. */
Test(peer_user, does_not_return_the_user_who_listens_on_the_former_port_of_the_peer)
{
    const int forget_s = 1;
    uid_t found;
    struct sockaddr_in here = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)}, there = here;
    int listener = bound_to(&here), peer = bound_to(&there);
    expect_eq(listen(listener, 1), 0);
    expect_eq(setsockopt(peer, IPPROTO_TCP, TCP_LINGER2, &forget_s, sizeof forget_s), 0);
    expect_eq(connect(peer, (struct sockaddr *)&here, sizeof here), 0);
    int fd = accept(listener, NULL, NULL), service = bound_to(&there);
    expect_eq(listen(service, 1), 0);
    (void)close(peer);
    for (int i = 0; i < 30; i++) {
        expect_not(peer_user_find(fd, &found), "after %d ms", i * 100);
        (void)usleep(100000);
    }
    (void)close(fd), (void)close(listener), (void)close(service);
}

Test(peer_user, returns_the_user_of_a_unix_socket)
{
    int ends[2];
    uid_t found = 1;
    expect_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
    expect(peer_user_find(ends[0], &found));
    expect_eq(found, getuid());
}
