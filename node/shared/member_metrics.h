/* The metrics with the label `member`, which describe each member as this node observes it (node/core/diagnosis.h).
 * Any thread may call these functions. */
#ifndef LAPSE_NODE_SHARED_MEMBER_METRICS_H
#define LAPSE_NODE_SHARED_MEMBER_METRICS_H

#include "base/exposition.h"

enum member_metric {
    MEMBER_METRIC_SYNC,
    MEMBER_METRIC_PAUSE,
    MEMBER_METRIC_ROUND_TRIP,
    MEMBER_METRIC_LAG,
    MEMBER_METRICS
};

struct member_metrics {
    uint64_t id;
    const char *condition;         /* A static string, which is empty for a healthy member. */
    double values[MEMBER_METRICS]; /* In seconds, except for the lag, which is in entries. */
};

/* Replaces the metrics of all members. `n` is at most LIMIT_PEERS. */
void member_metrics_set(const struct member_metrics *members, uint32_t n);
void member_metrics_write(struct exposition *page);

#endif
