/* Simulated connections behind the interface of net/tls/tls.h, whose functions network.c defines.
 *
 * A connection behaves like TCP: bytes arrive in order and in arbitrary pieces, wait during a partition, and are lost
 * only together with the connection. Retransmissions back off exponentially. Timeouts, resets and refusals follow
 * struct tls_options. There is no encryption; the path of a certificate file is taken as the principal that the
 * certificate would name. For a login, the path of the key file is the key in the format of OPENSSL_buf2hexstr. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_RUNTIME_NETWORK_H
#define LAPSE_TESTS_SIM_SYSTEM_RUNTIME_NETWORK_H

#include "tests/sim/system/runtime/scheduler.h"

#define TRUST_DOMAIN "example.org"

/* The path from one host to another. Faults may overlap, so each one adds to these values and later subtracts. */
struct route {
    int partitions;           /* Nothing passes while this is positive. */
    int congestions;          /* Bytes arrive slowly and in small segments while this is positive. */
    int64_t delay_us;         /* Added to the latency. */
    int64_t bytes_per_second; /* The bandwidth, or 0 for no limit. Excess bytes wait in a buffer. */
    int64_t queue_us_max;     /* A segment that would wait longer in that buffer is dropped; 0 for no limit. */
    int64_t sent_bytes;       /* Total size of the segments that have entered that buffer. */
    int64_t busy_until_us;    /* When that buffer is empty. */
    struct route *bottleneck; /* The route whose bandwidth and buffer this one shares, or NULL. */
};

struct route *network_route(const struct host *from, const struct host *to);
/* Returns whether both hosts are powered on and packets pass from one to the other. */
bool network_is_open(const struct host *from, const struct host *to);
/* Returns the round trip that the distance and the routes add between two hosts. */
int64_t network_round_trip_us(const struct host *a, const struct host *b);
/* Returns the port to which a client's socket connects. `fd` comes from tls_stream_socket. */
uint16_t network_remote_port(int fd);
/* Sets the one-way latency between different regions. */
void network_set_distance(int64_t distance_us);
/* Sets the largest number of bytes that arrive together. Must be called before the first connection. */
void network_set_segment_size(int64_t bytes);
/* Adds `change` to the partitions of all routes from other hosts to `to`, or to every host if `to` is NULL. */
void network_partition_all(const struct host *to, int change);
/* Resets all connections of a host, as a firewall does that has lost its state. */
void network_reset_connections(const struct host *host);

#endif
