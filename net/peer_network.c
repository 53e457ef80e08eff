#include "net/peer_network.h"

#include <netinet/in.h>

#include "base/fair_queue.h"

#define SITE_BYTES 6 /* Length of a /48 prefix. */

uint32_t peer_network(const struct sockaddr *address)
{
    struct slice network = {0};
    const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)address;
    if (address->sa_family == AF_INET)
        network = slice_of(&((const struct sockaddr_in *)address)->sin_addr, sizeof(struct in_addr));
    else if (address->sa_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&in6->sin6_addr))
        network = slice_of(in6->sin6_addr.s6_addr + 12, sizeof(struct in_addr));
    else if (address->sa_family == AF_INET6)
        network = slice_of(in6->sin6_addr.s6_addr, SITE_BYTES);
    uint32_t number = fair_queue_owner(network);
    return number != 0 ? number : 1;
}
