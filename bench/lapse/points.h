/* Enforcement points that are real guards (client/lib/include/lapse_guard.h) with all items in their scope. Up to
 * POINTS_HOST_MAX run in this process. Larger numbers run in separate processes (points_host.h). */
#ifndef LAPSE_BENCH_LAPSE_POINTS_H
#define LAPSE_BENCH_LAPSE_POINTS_H

#include <stdatomic.h>

#include "bench/lapse/cluster.h"

struct lapse_points;

/* Counters that the guards update. Polling thousands of guards would use a large part of a CPU, and would miss brief
 * changes. */
struct lapse_points_counts {
    atomic_uint deciding;
    atomic_uint denials; /* Number of times that a ready guard started to deny all access. */
};

struct lapse_points_options {
    uint32_t n;
    uint32_t lease_ms;         /* Lease of each guard; 0 selects the default. */
    uint32_t each_process_max; /* Maximum number of points per process; 0: POINTS_HOST_MAX. */
};

/* Starts guards that may use any node, and returns when all are ready. */
lapse_result lapse_points_open(struct system *system, const struct lapse_points_options *options,
                               struct lapse_points **points, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts guards in this process, all as one user. Their names are numbered from `first`, to keep them unique. They
 * update `counts`, unless it is NULL. Call lapse_points_close() even after a failure. */
lapse_result lapse_points_open_here(const struct cluster_user *user, uint32_t first, uint32_t n, uint32_t lease_ms,
                                    struct lapse_points_counts *counts, struct lapse_points **points,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void lapse_points_close(struct lapse_points *points);

/* The sums over all processes, as in struct lapse_points_counts. */
struct lapse_points_state {
    uint32_t deciding, denials;
};
struct lapse_points_state lapse_points_read_counts(const struct lapse_points *points);

/* Returns the CPU time that this process and the child processes with points have used so far, in microseconds. */
uint64_t lapse_points_cpu_us(const struct lapse_points *points);

#endif
