/* Allows an edge to renew the leases of enforcement points without a call to the core
 * (docs/design/leases.md#renewals-on-edge-threads).
 *
 *   core (lease_node.c)                          edge (core_point.c)
 *     promise_source_set: node lease, time  -->
 *     promise_gate_open                     -->    promise_gate_make: under the gate's lock, reads the clock, checks
 *     promise_gate_close: the last expiry   <--    the gate and the node lease, and records the renewal's expiry
 *     ... and only then reports to the leader
 *
 * Thus no renewal is issued between the core's decision and its report, however long either thread is delayed. A gate's
 * refusal is not final: the edge then forwards the ping to the core.
 *
 * Times are microseconds on the boot clock. All functions are thread-safe. A gate's lock is acquired before the
 * source's. */
#ifndef LAPSE_NODE_SHARED_PROMISE_GATE_H
#define LAPSE_NODE_SHARED_PROMISE_GATE_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* The state that all gates of a node share. The members are private. */
struct promise_source {
    int64_t (*clock_us)(void *arg);
    void *arg;
    pthread_mutex_t lock;
    int64_t lease_until_us;
    int64_t time_us, time_at_us;
    uint64_t made;
};

/* Initializes a source without a node lease. `clock_us` reads the boot clock and must be thread-safe. No cleanup is
 * needed. */
void promise_source_init(struct promise_source *source, int64_t (*clock_us)(void *arg), void *arg);
/* Allows renewals until `lease_until_us`, or none if it is INT64_MIN. `time_us` is an upper bound of cluster time at
 * `now_us`, or 0 if unknown. Both are set atomically, so that no renewal combines a new node lease with an old time. */
void promise_source_set(struct promise_source *source, int64_t lease_until_us, int64_t time_us, int64_t now_us);
/* Returns the number of renewals that the source's gates have issued. */
uint64_t promise_source_made(struct promise_source *source);

/* Each stream has one gate. The members are private. */
struct promise_gate {
    struct promise_source *source;
    pthread_mutex_t lock;
    uint32_t ttl_ms; /* 0 if the gate is closed. */
    int64_t runs_us, until_us;
};

struct promise {
    uint32_t ttl_ms; /* How long the point may decide, counted from its ping. 0 if the lease was not renewed. */
    int64_t time_us; /* Upper bound of cluster time when the ping was received, or 0 if unknown. */
};

/* Initializes a closed gate. `source` must outlive it. No cleanup is needed. */
void promise_gate_init(struct promise_gate *gate, struct promise_source *source);
/* Opens the gate. Pings then get renewals of `ttl_ms`, which must be positive. Each renewal is recorded as lasting
 * `runs_us`. */
void promise_gate_open(struct promise_gate *gate, uint32_t ttl_ms, int64_t runs_us);
/* Closes the gate, so that no renewal is issued after the return. Returns the expiry of the last one, or INT64_MIN if
 * there was none. */
int64_t promise_gate_close(struct promise_gate *gate);
/* Renews the lease, if possible, in response to a ping that has been received. The renewal counts as issued on
 * return. */
struct promise promise_gate_make(struct promise_gate *gate);

#endif
