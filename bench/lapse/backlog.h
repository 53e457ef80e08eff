/* Measures whether the audit log keeps up with the session reports of `lapse-bench report`.
 *
 * The workload opens and closes the same number of sessions with each revocation. The backlog at a revocation is
 * therefore the number of reports that the earlier revocations have caused, minus the number of reports that precede it
 * in the audit log. The log is read after the round, so the measurement adds no load and needs no clock. */
#ifndef LAPSE_BENCH_LAPSE_BACKLOG_H
#define LAPSE_BENCH_LAPSE_BACKLOG_H

#include "bench/lapse/cluster.h"

/* A revocation causes a start report and an end report at each point of its group. */
#define BACKLOG_REPORTS_PER_REVOCATION (2 * CLUSTER_DISTANCES)

/* The revisions of audit records, in ascending order. */
struct backlog_revisions {
    uint64_t *at;
    size_t n;
};

/* Returns the growth of the backlog as a share of the reports that were caused meanwhile, from 0 to 1. It compares the
 * smallest backlogs of the second and the last quarter of the revocations, so that neither the start of the load nor a
 * single pause counts as growth. */
double backlog_compute_growth(const struct backlog_revisions *revocations, const struct backlog_revisions *reports);

/* The cluster's revision and time before a round. */
struct backlog_start {
    uint64_t revision;
    int64_t time_ms;
};
lapse_result backlog_read_start(struct system *system, struct backlog_start *start,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the audit records that follow `start`, and sets `growth` as backlog_compute_growth does. The cluster
 * must have no other users. */
lapse_result backlog_measure_growth(struct system *system, const struct backlog_start *start, double *growth,
                                    struct lapse_error *error) LAPSE_MUST_USE;

#endif
