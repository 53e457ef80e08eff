/* Parses and formats "host:port", as used in the configuration, in --members and in output.
 *
 *   127.0.0.1:7400   node1.example.org:7400   [::1]:7400
 *
 * An IPv6 address is written in brackets. The host is never empty, and 0.0.0.0 and [::] mean all addresses. */
#ifndef LAPSE_NET_HOST_PORT_H
#define LAPSE_NET_HOST_PORT_H

#include <stdint.h>

#include "base/result.h"

/* A host name has at most 253 characters. */
#define HOST_SIZE 256
#define HOST_PORT_SIZE (HOST_SIZE + sizeof "[]:65535")

struct host_port {
    char host[HOST_SIZE]; /* In lower case and without brackets. IPv6 is in its shortest form. */
    uint16_t port;        /* For listening only, 0 lets the system choose. */
};

/* Parses an address. Two spellings of one address give the same struct. On failure, returns INVALID_ARGUMENT with the
 * reason and leaves `address` unchanged. */
lapse_result host_port_parse(const char *text, struct host_port *address, struct lapse_error *error) LAPSE_MUST_USE;
void host_port_format(const struct host_port *address, char text[HOST_PORT_SIZE]);
/* Return whether the host means all addresses of the machine, and whether it is a loopback address. */
bool host_is_wildcard(const char *host);
bool host_is_loopback(const char *host);

#endif
