/* How an edge makes promises to enforcement points without asking the core
 * (docs/design/leases.md#renewals-on-edge-threads).
 *
 *   core (lease_node.c)                          edge (core_point.c)
 *     promise_source_set: node lease, time  -->
 *     promise_gate_open                     -->    promise_gate_make: under the gate's lock it reads the clock, checks
 *     promise_gate_close: the last promise  <--    the gate and the node lease, and notes the promise's end
 *     ... and only then tells the leader
 *
 * So no promise is made between the core's decision and its report, however long either thread is held up. A gate only
 * says yes; who hears no asks the core. Times are microseconds of the boot clock. Any thread; a gate's lock is taken
 * before the source's. */
#ifndef LAPSE_NODE_SHARED_PROMISE_GATE_H
#define LAPSE_NODE_SHARED_PROMISE_GATE_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* What all gates of a node share. The members are private. */
struct promise_source {
    int64_t (*clock_us)(void *arg);
    void *arg;
    pthread_mutex_t lock;
    int64_t lease_until_us;
    int64_t time_us, time_at_us;
    uint64_t made;
};

/* Begins without a node lease. `clock_us` reads the boot clock, on any thread. There is nothing to release. */
void promise_source_init(struct promise_source *source, int64_t (*clock_us)(void *arg), void *arg);
/* Promises may be made until `lease_until_us` (INT64_MIN: none). At `now_us` cluster time had not passed `time_us`
 * (0: not known). The two are set together: no promise rests on a new lease and an old time. */
void promise_source_set(struct promise_source *source, int64_t lease_until_us, int64_t time_us, int64_t now_us);
/* How many promises its gates have made. */
uint64_t promise_source_made(struct promise_source *source);

/* One for each stream. The members are private. */
struct promise_gate {
    struct promise_source *source;
    pthread_mutex_t lock;
    uint32_t ttl_ms; /* 0: closed */
    int64_t runs_us, until_us;
};

struct promise {
    uint32_t ttl_ms; /* the point may decide for so long from its ping on; 0: no promise */
    int64_t time_us; /* cluster time had not passed this when the ping was taken; 0: not known */
};

/* Begins closed. `source` outlives it. There is nothing to release. */
void promise_gate_init(struct promise_gate *gate, struct promise_source *source);
/* From now on pings get promises of `ttl_ms` (above 0), each of which counts as running for `runs_us`. */
void promise_gate_open(struct promise_gate *gate, uint32_t ttl_ms, int64_t runs_us);
/* No promise is made after the return. Returns when the last one ends; INT64_MIN: none was made. */
int64_t promise_gate_close(struct promise_gate *gate);
/* Answers a ping that has been taken. The promise counts as made. */
struct promise promise_gate_make(struct promise_gate *gate);

#endif
