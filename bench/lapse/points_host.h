/* Thousands of enforcement points need more descriptors than one process may have: hosts are processes of this program
 * with those of one principal each.
 *
 *   lapse-bench points --points 10000 --> lapse-bench host-points FD ... --> 4,000 guards each
 *                                    <--- a shared page: how many decide, and how many stopped ---'
 *
 * A host ends with the benchmark, by SIGKILL, as a machine with a proxy would. */
#ifndef LAPSE_BENCH_LAPSE_POINTS_HOST_H
#define LAPSE_BENCH_LAPSE_POINTS_HOST_H

#include "bench/lapse/points.h"

#define POINTS_HOST_MAX CLUSTER_POINTS_EACH
#define POINTS_HOST_COMMAND "host-points"

struct points_host;

/* Starts it with the points `first` to `first + n - 1`, which register as `user` meanwhile. */
lapse_result points_host_open(const struct cluster_user *user, uint32_t first, uint32_t n, uint32_t lease_ms,
                              struct points_host **host, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void points_host_close(struct points_host *host);

/* UNAVAILABLE, quoting what it printed, when it has ended. */
lapse_result points_host_check(struct points_host *host, struct lapse_error *error) LAPSE_MUST_USE;
const struct lapse_points_counts *points_host_counts(const struct points_host *host);

/* The host's own main, with the arguments that points_host_open gives it. */
int points_host_main(int argc, char **argv);

#endif
