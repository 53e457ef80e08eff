#include "node/shared/member_metrics.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#include "base/check.h"

#define LABELS_SIZE 80

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct member_metrics current[LIMIT_PEERS];
static uint32_t n_current;
static struct point_metrics unhealthy_points;
static struct finding_metrics finding_counts;

static const struct {
    const char *name, *help;
} descriptions[MEMBER_METRICS] = {
    [MEMBER_METRIC_SYNC] = {"lapse_member_sync_seconds",
                            "Median duration of the member's latest log syncs, or the duration of a stalled sync"},
    [MEMBER_METRIC_PAUSE] = {"lapse_member_pause_seconds",
                             "Longest pause of the member's event loop in the last ten seconds"},
    [MEMBER_METRIC_ROUND_TRIP] = {"lapse_member_round_trip_seconds", "Shortest recent round trip to the member"},
    [MEMBER_METRIC_LAG] = {"lapse_member_lag_entries", "Number of committed log entries that the member lacks"},
    [MEMBER_METRIC_LOCAL] = {"lapse_member_local", "1 if the member is this node, and 0 for the other members"},
};

void member_metrics_set(const struct member_metrics *members, uint32_t n)
{
    CHECK(n <= LIMIT_PEERS);
    CHECK(pthread_mutex_lock(&lock) == 0);
    memcpy(current, members, n * sizeof *members);
    n_current = n;
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

void member_metrics_set_points(const struct point_metrics *points)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    unhealthy_points = *points;
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

void member_metrics_set_findings(const struct finding_metrics *findings)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    finding_counts = *findings;
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

/* The caller must hold the lock. */
static void write_findings(struct exposition *page)
{
    char labels[LABELS_SIZE];
    exposition_metric(page, "lapse_findings", "gauge",
                      "Number of findings in this node's status, except notices about stopped check-only points");
    for (uint32_t i = 0; i < finding_counts.n; i++) {
        const struct finding_metric *metric = &finding_counts.list[i];
        (void)snprintf(labels, sizeof labels, "kind=\"%s\",severity=\"%s\"", metric->kind, metric->severity);
        exposition_sample(page, "lapse_findings", labels, metric->count);
    }
}

/* The caller must hold the lock. */
static void write_points(struct exposition *page)
{
    char labels[EXPOSITION_LABEL_SIZE(sizeof "point", LIMIT_POINT_ID) + LABELS_SIZE];
    exposition_metric(page, "lapse_point_unhealthy", "gauge",
                      "1 for up to nine enforcement points in each condition: silent, not_serving or lost");
    for (uint32_t i = 0; i < unhealthy_points.n; i++) {
        exposition_label(labels, "point", unhealthy_points.list[i].id);
        CHECK(cstr_append(labels, sizeof labels, ",condition=\"%s\"", unhealthy_points.list[i].condition));
        exposition_sample(page, "lapse_point_unhealthy", labels, 1);
    }
}

void member_metrics_write(struct exposition *page)
{
    char labels[LABELS_SIZE];
    CHECK(pthread_mutex_lock(&lock) == 0);
    for (size_t metric = 0; metric < MEMBER_METRICS; metric++) {
        exposition_metric(page, descriptions[metric].name, "gauge", descriptions[metric].help);
        for (const struct member_metrics *member = current; member < current + n_current; member++) {
            (void)snprintf(labels, sizeof labels, "member=\"%" PRIu64 "\"", member->id);
            exposition_sample(page, descriptions[metric].name, labels, member->values[metric]);
        }
    }
    exposition_metric(page, "lapse_member_degraded", "gauge",
                      "1 while the member has the problem in the label condition");
    for (const struct member_metrics *member = current; member < current + n_current; member++) {
        const bool is_degraded = member->condition[0] != '\0';
        (void)snprintf(labels, sizeof labels, "member=\"%" PRIu64 "\",condition=\"%s\"", member->id,
                       is_degraded ? member->condition : "healthy");
        exposition_sample(page, "lapse_member_degraded", labels, is_degraded);
    }
    write_points(page);
    write_findings(page);
    CHECK(pthread_mutex_unlock(&lock) == 0);
}
