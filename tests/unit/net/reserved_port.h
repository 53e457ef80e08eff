/* Ports for tests that close a listener, and then expect a refused connection or listen on the same port again. */
#ifndef LAPSE_TESTS_UNIT_NET_RESERVED_PORT_H
#define LAPSE_TESTS_UNIT_NET_RESERVED_PORT_H

#include <netinet/in.h>
#include <stdint.h>
#include <sys/socket.h>

#include "base/check.h"

/* Returns a free TCP port of 127.0.0.1 that the kernel assigns to no other socket until this process exits. A listener
 * with SO_REUSEADDR can still bind the port, because the socket that reserves it never listens. */
static inline uint16_t reserve_port(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
    CHECK(bind(fd, (struct sockaddr *)&address, sizeof address) == 0);
    CHECK(getsockname(fd, (struct sockaddr *)&address, &(socklen_t){sizeof address}) == 0);
    return ntohs(address.sin_port);
}

#endif
