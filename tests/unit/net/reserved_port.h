/* Ports for tests that close a listener, and then expect a refused connection or listen on the same port again. */
#ifndef LAPSE_TESTS_UNIT_NET_RESERVED_PORT_H
#define LAPSE_TESTS_UNIT_NET_RESERVED_PORT_H

#include <stdint.h>

/* Returns a free TCP port of 127.0.0.1 that the kernel assigns to no other socket until this process exits. A listener
 * with SO_REUSEADDR can still bind the port, because the socket that reserves it never listens. */
uint16_t reserve_port(void);

#endif
