/* Thousands of enforcement points need more file descriptors than one process may have. A host is a child process of
 * this program that runs the points of one principal.
 *
 *   lapse-bench points --points 10000 --> lapse-bench host-points FD ... --> 4,000 guards each
 *                                    <--- a shared page: ready guards, and denials ---'
 *
 * A host is killed with SIGKILL when the benchmark ends, as when a proxy's machine stops. */
#ifndef LAPSE_BENCH_LAPSE_POINTS_HOST_H
#define LAPSE_BENCH_LAPSE_POINTS_HOST_H

#include "bench/lapse/points.h"

#define POINTS_HOST_MAX CLUSTER_POINTS_EACH
#define POINTS_HOST_COMMAND "host-points"

struct points_host;

/* Starts a child process with the points `first` to `first + n - 1`, which register as `user` in the background. */
lapse_result points_host_open(const struct cluster_user *user, uint32_t first, uint32_t n, uint32_t lease_ms,
                              struct points_host **host, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void points_host_close(struct points_host *host);

/* Returns UNAVAILABLE, with the child process's output, if that process has exited. */
lapse_result points_host_check(struct points_host *host, struct lapse_error *error) LAPSE_MUST_USE;
const struct lapse_points_counts *points_host_counts(const struct points_host *host);
/* Returns the CPU time that the child process has used so far, in microseconds. */
uint64_t points_host_cpu_us(const struct points_host *host);

/* The main function of the child process that runs the points. It receives its arguments from points_host_open. */
int points_host_main(int argc, char **argv);

#endif
