/* Parses and formats "host:port" for all programs. An IPv6 address is written in brackets.
 *
 *   127.0.0.1:7400   node1.example.org:7400   [::1]:7400
 *
 * host_port_split implements the syntax, and leaves it to the caller which hosts and ports are acceptable.
 * host_port_parse adds the rules for the address of a node, which the cluster stores and compares. */
#ifndef LAPSE_NET_HOST_PORT_H
#define LAPSE_NET_HOST_PORT_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/result.h"

/* A host name has at most 253 characters. */
#define HOST_SIZE 256
#define HOST_PORT_SIZE (HOST_SIZE + sizeof "[]:65535")

/* The parts of an address. The slices point into the text that was split. */
struct host_port_parts {
    struct slice host;         /* Without brackets. It is not validated, and may be empty. */
    struct slice written_host; /* With its brackets, if it has any. */
    struct slice written_port; /* All text after the colon. */
    bool has_brackets, has_colon;
    int32_t port; /* From 0 to 65535; -1 if the port is missing or is not a decimal number in that range. */
};

/* Splits `text` at its last colon outside the brackets. Without such a colon, the whole text is the host. */
struct host_port_parts host_port_split(struct slice text);

/* The address of a node. The host is never empty, and 0.0.0.0 and :: mean all addresses. */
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
