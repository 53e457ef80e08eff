/* Breaks down the latency of revocations using the nodes' own histograms (GET /metrics): network, disk, consensus, and
 * fan-out to subscribers. The time spent in enforcement points is measured in this process, which runs them.
 *
 * The histograms are read before and after a run, and the difference is reported. A node that restarted during the run
 * counts from 0. */
#ifndef LAPSE_BENCH_LAPSE_PARTS_H
#define LAPSE_BENCH_LAPSE_PARTS_H

#include "bench/harness/system.h"
#include "bench/report/report.h"

struct parts;

/* Takes the initial readings. Returns NULL for systems other than Lapse. */
struct parts *parts_begin(struct system *system);
/* Adds the counts since parts_begin to the report, and frees `parts`. Accepts NULL. If no node has measured a round
 * trip yet, waits up to 2 s for one. */
void parts_end(struct parts *parts, struct bench_report *report);

#endif
