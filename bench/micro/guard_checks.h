/* Measures the cost of a decision at an enforcement point. It runs the guard's own check on a cache of many grants,
 * without a cluster, while a writer revokes and activates grants as a stream would. Queries cover all subjects at
 * random, so most miss the CPU cache. One in four is denied. */
#ifndef LAPSE_BENCH_MICRO_GUARD_CHECKS_H
#define LAPSE_BENCH_MICRO_GUARD_CHECKS_H

#include <stdint.h>

#define GUARD_CHECKS_THREADS_MAX 64

struct guard_checks;

/* Creates a guard with `n_grants` synthetic grants: four per subject, with paths of three segments. */
struct guard_checks *guard_checks_new(uint32_t n_grants);
void guard_checks_free(struct guard_checks *checks);

/* Nanoseconds per check, averaged over 16 checks, because reading the clock costs more than half a check. */
struct guard_latency {
    uint32_t p50, p99, p999;
    double permitted; /* Fraction of the checks that were permitted, from 0 to 1. */
};
/* Measures the latency of one thread for `seconds`. */
struct guard_latency guard_checks_latency(struct guard_checks *checks, uint32_t changes_per_second, uint32_t seconds);
/* Returns the total number of checks per second of `threads` threads. */
double guard_checks_throughput(struct guard_checks *checks, uint32_t changes_per_second, uint32_t threads,
                               uint32_t seconds);

#endif
