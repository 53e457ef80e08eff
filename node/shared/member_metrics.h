/* The metrics with the label `member`, which describe each member as this node observes it (node/health/diagnosis.h),
 * the metric that names unhealthy enforcement points (node/health/point_states.h), and the numbers of findings
 * (node/health/findings.h). Any thread may call these functions. */
#ifndef LAPSE_NODE_SHARED_MEMBER_METRICS_H
#define LAPSE_NODE_SHARED_MEMBER_METRICS_H

#include "base/exposition.h"
#include "base/limits.h"

enum member_metric {
    MEMBER_METRIC_SYNC,
    MEMBER_METRIC_PAUSE,
    MEMBER_METRIC_ROUND_TRIP,
    MEMBER_METRIC_LAG,
    MEMBER_METRIC_LOCAL,
    MEMBER_METRICS
};

struct member_metrics {
    uint64_t id;
    const char *condition;         /* A static string, which is empty for a healthy member. */
    double values[MEMBER_METRICS]; /* Durations are in seconds, and the lag is in entries. */
};

/* Only a few points are named, so that an outage of a large fleet creates few time series. */
#define POINT_METRICS_MAX 27
struct point_metrics {
    struct point_metric {
        char id[LIMIT_POINT_ID + 1];
        const char *condition; /* A static string. */
    } list[POINT_METRICS_MAX];
    uint32_t n;
};

#define FINDING_METRICS_MAX 192
struct finding_metrics {
    struct finding_metric {
        const char *kind, *severity; /* Static strings. */
        uint32_t count;
    } list[FINDING_METRICS_MAX];
    uint32_t n;
};

/* Replaces the numbers of findings. */
void member_metrics_set_findings(const struct finding_metrics *findings);
/* Replaces the list of unhealthy points. */
void member_metrics_set_points(const struct point_metrics *points);
/* Replaces the metrics of all members. `n` is at most LIMIT_PEERS. */
void member_metrics_set(const struct member_metrics *members, uint32_t n);
void member_metrics_write(struct exposition *page);

#endif
