/* Measures one row of the report: one fault on one system, in several rounds. Each round has these steps:
 *
 *   select the node --> start the workload --> fault --> recovery --> repair --> finish the workload
 *                                                |<-- overlap -->|<------- later ------->|
 *
 * The main figures describe only the revocations that overlap the fault (bench/harness/stall.h). */
#ifndef LAPSE_BENCH_PROFILES_ROW_H
#define LAPSE_BENCH_PROFILES_ROW_H

#include <jansson.h>

#include "bench/profiles/faults.h"

struct row_options {
    const char *profile;
    const struct fault *fault;
    uint32_t rate, rounds;
    uint32_t seconds; /* Duration of a round without a fault. */
    /* Number of consecutive revocations that together reach every enforcement point or watcher. */
    uint32_t probes;
    uint32_t distant_points; /* Number of points that connect through the relay. */
    double floor_ms;         /* The lowest possible latency without a fault; 0 if it is unknown. */
};

/* Measures the row, and appends it to `rows` with the members in docs/reference/benchmark-reports.md, except those of
 * verdict.h. For a running cluster, it also appends a row for each incident. After a failure, the row has the results
 * so far and the error, and the system cannot be used again. */
lapse_result row_measure(struct workload *workload, const struct row_options *options, json_t *rows,
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
