/* How far away the other end of a TCP connection is. The kernel measures it, so a busy process doesn't add to it. */
#ifndef LAPSE_NET_ROUND_TRIP_H
#define LAPSE_NET_ROUND_TRIP_H

#include <stdint.h>

/* The shortest round trip of the last minutes, in microseconds, at least 1. 0: `fd` is not a connected TCP socket. */
int64_t round_trip_us(int fd);

#endif
