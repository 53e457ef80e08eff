/* Records what a running cluster reports about itself during a measurement: elections, and the conditions of its nodes.
 * The benchmark injects no fault into such a cluster, so these reports are its only evidence of one.
 *
 * One thread for each endpoint polls Cluster.Status, so that a frozen node does not delay the reports of the others.
 * Call the functions from one thread. Times are those of bench_now_ns. */
#ifndef LAPSE_BENCH_LAPSE_MONITOR_H
#define LAPSE_BENCH_LAPSE_MONITOR_H

#include <jansson.h>

#include "bench/harness/system.h"

/* The time that the cluster may need to report a fault. It detects a silent node after one second. */
#define MONITOR_DELAY_MS 1500

struct monitor;

/* Starts polling. A Raft term above `term` counts as an election; 0 means the first term that a node reports. `system`
 * must outlive the monitor. */
struct monitor *monitor_start(struct system *system, uint64_t term);
/* Polls once more and stops, which can take a few seconds. Call it once, before the functions below. */
void monitor_stop(struct monitor *monitor);
/* Returns a new array of the distinct reports in this period, such as "election" and "node 2 unreachable", in the order
 * of their first occurrence. */
json_t *monitor_list_reports(const struct monitor *monitor, int64_t from_ns, int64_t until_ns);
/* Returns whether a poll that overlapped this period got no response, so that reports may be missing. */
bool monitor_has_gap(const struct monitor *monitor, int64_t from_ns, int64_t until_ns);
void monitor_free(struct monitor *monitor);

#endif
