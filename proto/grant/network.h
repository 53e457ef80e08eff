/* An IP network or a single address, in a binary form that can be compared. */
#ifndef LAPSE_PROTO_GRANT_NETWORK_H
#define LAPSE_PROTO_GRANT_NETWORK_H

#include "base/bytes.h"

struct network {
    int family; /* AF_INET or AF_INET6. */
    uint8_t bytes[16];
    unsigned prefix; /* Prefix length in bits. */
};

/* Parses a network in canonical CIDR notation, such as "10.0.0.0/8" or "2001:db8::/32". The host bits must be zero. On
 * failure, returns false and sets `*reason` to a static message. `reason` must not be NULL. */
bool network_parse_strict(struct slice text, struct network *network, const char **reason);
bool network_parse(struct slice text, struct network *network);
/* Parses an address without a prefix. An IPv4-mapped address (::ffff:10.0.0.1), as dual-stack sockets report it, is
 * parsed as IPv4. The zone of a link-local address (fe80::1%eth0) is ignored, because it is meaningful only on one
 * machine. */
bool address_parse(struct slice text, struct network *address);
bool network_contains(const struct network *network, const struct network *address);
/* Returns true if every address of `inner` is also in `outer`. */
bool network_covers(const struct network *outer, const struct network *inner);

#endif
