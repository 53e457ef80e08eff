/* Measures one row of the report: one fault on one system, in several rounds. Each round has these steps:
 *
 *   select the node --> start the workload --> fault --> hold it --> repair --> finish the workload
 *                                                |<--- "slowest" --->|<------- "repair" ------->|
 *
 * The main figure of a fault is the slowest revocation of each round, among those that were in flight between the fault
 * and the start of its repair. Percentiles would depend on how long the fault is held. */
#ifndef LAPSE_BENCH_PROFILES_ROW_H
#define LAPSE_BENCH_PROFILES_ROW_H

#include <jansson.h>

#include "bench/profiles/faults.h"

struct row_options {
    const char *profile;
    const struct fault *fault;
    uint32_t rate, rounds;
    uint32_t seconds;                /* Duration of a round without a fault. */
    uint32_t points, distant_points; /* The numbers of all points, and of those that connect through the relay. */
    double floor_ms;                 /* The latency that the distance and the disk require; 0 if it is unknown. */
    bool has_timeline;               /* The row lists the latency of every revocation. */
    bool has_agents;                 /* Agents defer their session reports, so the row has no backlog to measure. */
};

/* Measures the row, and appends it to `rows` with the members in docs/reference/benchmark.md, except those of
 * verdict.h. For a running cluster, it also appends a row for each incident. After a failure, the row has the results
 * so far and the error, and the system cannot be used again. */
lapse_result row_measure(struct workload *workload, const struct row_options *options, json_t *rows,
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
