#include "client/point/metrics_allowlist.h"

#include <netdb.h>

static const char loopback[] = "127.0.0.0/8, ::1";

bool metrics_allowlist_permits(const struct network_list *readers, const struct sockaddr *address, socklen_t len)
{
    char host[NI_MAXHOST];
    struct network_list local;
    if (getnameinfo(address, len, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0)
        return false;
    return network_list_contains(readers, host) ||
           (lapse_is_ok(network_list_parse(loopback, &local, NULL)) && network_list_contains(&local, host));
}
