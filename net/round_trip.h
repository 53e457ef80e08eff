/* The round-trip time of a TCP connection. The kernel measures it, so load in the process does not affect it. */
#ifndef LAPSE_NET_ROUND_TRIP_H
#define LAPSE_NET_ROUND_TRIP_H

#include <stdint.h>

/* Returns the minimum round-trip time of the last few minutes in microseconds, at least 1. Returns 0 if `fd` is not a
 * connected TCP socket. */
int64_t round_trip_us(int fd);

#endif
