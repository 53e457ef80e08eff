/* Finds the incidents of a running cluster, and labels each with the cluster's own reports. An incident is a period in
 * which revocations were much slower than usual. Latency alone does not show its cause, so no label is derived from
 * it. */
#ifndef LAPSE_BENCH_PROFILES_INCIDENTS_H
#define LAPSE_BENCH_PROFILES_INCIDENTS_H

#include <jansson.h>

#include "bench/lapse/monitor.h"
#include "bench/profiles/workload.h"

/* Maximum number of incidents in a report. */
#define INCIDENTS_MAX 20

struct incident {
    size_t first, n;           /* The positions of its revocations in the workload. */
    int64_t from_ns, until_ns; /* When its first revocation was due, and when its last one completed. */
    int64_t slowest_ns;        /* Its highest latency; INT64_MAX if a revocation never completed. */
    int64_t lag_ns;            /* The longest time by which the benchmark sent one of its revocations late. */
    int64_t next_ns;           /* When the next incident started; INT64_MAX if there is none. */
};

/* Writes the slowest incidents of the workload's last round in the order of their start, and returns their number.
 * `usual_ns` is the latency outside incidents. */
size_t incidents_find(const struct workload *workload, int64_t usual_ns, struct incident incidents[INCIDENTS_MAX]);

/* Sets the members "reported" and "observation" of a row for a period of the measurement (see
 * docs/reference/benchmark.md). The monitor must have been stopped. `incident` is NULL for the whole
 * measurement. */
void incidents_describe(const struct monitor *monitor, const struct incident *incident, json_t *row);
/* Joins an array of strings with commas. Those that do not fit into `length_max` bytes become "and N more". Returns a
 * new string, or NULL for an empty array. */
json_t *incidents_join_reports(const json_t *reports, size_t length_max);

#endif
