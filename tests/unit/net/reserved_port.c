#include "tests/unit/net/reserved_port.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include "tests/unit/unit.h"

uint16_t reserve_port(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    expect_eq(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)), 0);
    expect_eq(bind(fd, (struct sockaddr *)&address, sizeof address), 0);
    expect_eq(getsockname(fd, (struct sockaddr *)&address, &(socklen_t){sizeof address}), 0);
    return ntohs(address.sin_port);
}
