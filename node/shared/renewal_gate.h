/* A gate is a per-stream switch that allows an edge thread to renew the leases of enforcement points without a call to
 * the core (docs/design/leases.md#renewals-on-edge-threads).
 *
 *   core (lease_node.c)                          edge (point_mail.c)
 *     renewal_source_set: node lease, time  -->
 *     renewal_gate_open                     -->    renewal_gate_issue: under the gate's lock, reads the clock, checks
 *     renewal_gate_close: the last expiry   <--    the gate and the node lease, and records the renewal's expiry
 *     ... and only then reports to the leader
 *
 * Thus no renewal is issued between the core's decision to stop renewals and its report to the leader, however long
 * either thread is delayed. If a gate issues no renewal, the edge forwards the ping to the core.
 *
 * Times are microseconds on the boot clock. All functions are thread-safe. A gate's lock is acquired before the
 * source's. */
#ifndef LAPSE_NODE_SHARED_RENEWAL_GATE_H
#define LAPSE_NODE_SHARED_RENEWAL_GATE_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* The state that all gates of a node share. The members are private. */
struct renewal_source {
    int64_t (*clock_us)(void *arg);
    void *arg;
    pthread_mutex_t lock;
    int64_t lease_until_us;
    int64_t time_us, time_at_us;
    uint64_t n_issued;
};

/* Initializes a source without a node lease. `clock_us` reads the boot clock and must be thread-safe. No cleanup is
 * needed. */
void renewal_source_init(struct renewal_source *source, int64_t (*clock_us)(void *arg), void *arg);
/* Allows renewals until `lease_until_us`, or none if it is INT64_MIN. `time_us` is an upper bound of cluster time at
 * `now_us`, or 0 if unknown. Both are set atomically, so that no renewal combines a new node lease with an old time. */
void renewal_source_set(struct renewal_source *source, int64_t lease_until_us, int64_t time_us, int64_t now_us);
/* Returns the number of renewals that the source's gates have issued. */
uint64_t renewal_source_count(struct renewal_source *source);

/* Each stream has one gate. The members are private. */
struct renewal_gate {
    struct renewal_source *source;
    pthread_mutex_t lock;
    uint32_t ttl_ms; /* 0 if the gate is closed. */
    int64_t runs_us, until_us;
};

struct lease_renewal {
    /* How long the point may use its cached grants, counted from its ping. 0 if the lease was not renewed. */
    uint32_t ttl_ms;
    int64_t time_us; /* Upper bound of cluster time when the ping was received, or 0 if unknown. */
};

/* Initializes a closed gate. `source` must outlive it. No cleanup is needed. */
void renewal_gate_init(struct renewal_gate *gate, struct renewal_source *source);
/* Opens the gate. Pings then get renewals of `ttl_ms`, which must be positive. Each renewal is recorded as lasting
 * `runs_us`. */
void renewal_gate_open(struct renewal_gate *gate, uint32_t ttl_ms, int64_t runs_us);
/* Closes the gate, so that no renewal is issued after the return. Returns the expiry of the last renewal, or INT64_MIN
 * if there was none. */
int64_t renewal_gate_close(struct renewal_gate *gate);
/* Renews the lease, if possible, in response to a ping that has been received. The renewal counts as issued on
 * return. */
struct lease_renewal renewal_gate_issue(struct renewal_gate *gate);

#endif
