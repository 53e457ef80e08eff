/* A configured list of IP addresses and networks. */
#ifndef LAPSE_PROTO_GRANT_NETWORK_LIST_H
#define LAPSE_PROTO_GRANT_NETWORK_LIST_H

#include "proto/grant/network.h"

/* Maximum number of addresses and networks in one setting, such as metrics.allow or proxy-protocol-from. */
#define LIMIT_NETWORK_LIST 16u

struct network_list {
    struct network networks[LIMIT_NETWORK_LIST];
    uint32_t n;
};

/* Parses a list such as "192.0.2.10, 10.0.0.0/8", which may be empty. Fails with INVALID_ARGUMENT. */
lapse_result network_list_parse(const char *text, struct network_list *list, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if `host` is a numeric address in one of the networks. */
bool network_list_contains(const struct network_list *list, const char *host);

#endif
