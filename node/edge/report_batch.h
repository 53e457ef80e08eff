/* Gathers the session reports and usage records of all enforcement points of an edge into one COMMAND_RECORD_REPORTS
 * (docs/design/replication.md#batches-of-reports). All functions run on the edge's loop.
 *
 *   report_batch_add --> gathered --a full batch, activity of the core, or a timeout--> at the core --> done */
#ifndef LAPSE_NODE_EDGE_REPORT_BATCH_H
#define LAPSE_NODE_EDGE_REPORT_BATCH_H

#include <uv.h>

#include "base/bytes.h"
#include "base/result.h"

struct edge;
struct gathered_reports;

/* One report. Its owner keeps the struct valid until `done` is called. */
struct batched_report {
    /* Runs exactly once, and never on the stack of report_batch_add. `outcome` is NULL if the report, or the batch as a
     * whole, was rejected. The owner must then write the report as a command of its own, which yields the reason. */
    void (*done)(struct batched_report *report, const struct lapse_error *outcome);
    int64_t received_us; /* Boot time at which the node received the report. */
};

struct report_batch {
    struct gathered_reports *gathered; /* The reports that are not submitted yet, or NULL. */
    uv_timer_t timer;                  /* Submits them after LIMIT_REPORT_GATHER_MS. */
};

void report_batch_open(struct edge *edge);
/* Closes the timer. No report may be gathered. */
void report_batch_close(struct edge *edge);

/* Adds a copy of `command`, which is a validated and encoded REPORT_SESSION_START, REPORT_SESSION_END or RECORD_USE
 * with a principal and a request key. */
void report_batch_add(struct edge *edge, struct batched_report *report, struct slice command);
/* Submits the gathered reports to the core. Returns true if it has woken the core. */
bool report_batch_submit(struct edge *edge);
/* Submits the gathered reports, and makes the leader write all reports that wait for an entry. */
void report_batch_flush(struct edge *edge);

#endif
