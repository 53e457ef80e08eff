/* A TCP relay on loopback that adds distance, partitions and cut paths to a local cluster, without privileges.
 *
 *   enforcement point --> relay port --(half a round trip in each direction)--> a node's client port
 *   another node      --> relay port --(no delay; held during a partition)----> a node's peer port
 *
 * A new connection waits for one more round trip, as for a TCP handshake. The relay does not model loss or bandwidth,
 * and the kernel's own estimate of a relayed connection's round trip remains that of loopback.
 *
 * The relay has its own thread. Call these functions from one other thread. */
#ifndef LAPSE_BENCH_RELAY_RELAY_H
#define LAPSE_BENCH_RELAY_RELAY_H

#include <sys/types.h>

#include "bench/report/report.h"

struct relay;

struct relay_route {
    uint32_t node;            /* The node to which the route leads, from 1. */
    uint16_t port, node_port; /* The relay listens on `port`, and connects to `node_port`. */
    uint32_t round_trip_ms;
    bool is_between_nodes; /* Partitions apply only to these routes, and cuts only to the others. */
};

/* Creates a relay with a copy of the routes. No port is open until relay_listen. */
struct relay *relay_new(const struct relay_route *routes, size_t n);
/* Closes all connections and frees the relay. Accepts NULL. */
void relay_free(struct relay *relay);

/* Opens the ports that lead to `node`. Returns UNAVAILABLE if a port is in use. */
lapse_result relay_listen(struct relay *relay, uint32_t node, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes the ports that lead to `node`, so that new connections are refused as by a node that has exited. */
void relay_refuse(struct relay *relay, uint32_t node);

/* Holds all data between `node`, which is the process `pid`, and the other nodes. Connections stay open and report no
 * error. Returns FAILED_PRECONDITION if the relay cannot identify a connection that the process has opened. */
lapse_result relay_partition(struct relay *relay, uint32_t node, pid_t pid, struct lapse_error *error) LAPSE_MUST_USE;
/* Holds all data between `node` and the clients that connect through the relay, in the same way. */
void relay_cut_clients(struct relay *relay, uint32_t node);
/* Removes the partition or the cut, and delivers the data that was held. */
void relay_heal(struct relay *relay);

/* Returns the number of open connections from clients. */
uint32_t relay_count_clients(struct relay *relay);
/* Returns the CPU time of the relay's thread. */
int64_t relay_cpu_ns(struct relay *relay);
/* Moves into `lags` how much later than scheduled each delayed segment was forwarded since the last call. With NULL,
 * the samples are discarded. */
void relay_collect_lags(struct relay *relay, struct samples *lags);

#endif
