#include "bench/lapse/parts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/histogram.h"
#include "bench/harness/loop.h"
#include "bench/lapse/cluster_internal.h"
#include "client/lib/guard/ending_times.h"

/* A node has restarted if its start time has advanced by more than this. The reported start time varies slightly with
 * the wall clock. */
#define RESTARTED_S 1.0
#define ROUND_TRIP_TIMEOUT_MS 2000
#define POLL_MS 10

/* The index of the round trip in `kinds`. */
enum { NETWORK };

static const struct {
    /* `metric` is NULL if this process measures the latency component, and not the nodes. */
    const char *name, *metric, *what;
} kinds[] = {
    [NETWORK] = {"network", "lapse_peer_round_trip_seconds", "network: round trip between two nodes"},
    {"disk", "lapse_log_sync_seconds", "disk: sync of a node's log"},
    {"consensus", "lapse_commit_seconds", "consensus: from the call to its commit"},
    {"fan_out", "lapse_fanout_seconds", "fan-out: from a node to each subscriber"},
    {"point", NULL, "enforcement point: until its confirmation"},
};

/* One node's counts, in the buckets of struct histogram. */
struct reading {
    double started_s; /* Start time of the node's process; 0 if its metrics cannot be read. */
    uint64_t buckets[ARRAY_LEN(kinds)][REPORT_BUCKETS];
};

struct parts {
    struct cluster *cluster;
    struct reading nodes[SYSTEM_NODES_MAX], here;
};

static size_t bucket_of(double bound_s)
{
    size_t i = 0;
    while (i < HISTOGRAM_BOUNDS && histogram_bounds_us[i] < bound_s * 1e6 - 0.5)
        i++;
    return i;
}

/* Reads a histogram, and converts its cumulative buckets to individual counts. */
static void read_buckets(const char *page, const char *name, uint64_t buckets[REPORT_BUCKETS])
{
    char line[80];
    uint64_t before = 0;
    int len = snprintf(line, sizeof line, "\n%s_bucket{le=\"", name);
    for (const char *at = strstr(page, line); at != NULL; at = strstr(at + 1, line)) {
        char *end;
        double bound_s = strtod(at + len, &end);
        uint64_t count = strncmp(end, "\"} ", 3) == 0 ? strtoull(end + 3, NULL, 10) : before;
        buckets[bucket_of(bound_s)] += count - before;
        before = count;
    }
}

static lapse_result read_node(struct cluster *cluster, uint32_t node, struct reading *reading,
                              struct lapse_error *error)
{
    struct buf page;
    *reading = (struct reading){0};
    lapse_result result = cluster_metrics_page(cluster, node, &page, error);
    if (lapse_is_ok(result) && !metric_find((char *)page.data, "process_start_time_seconds", &reading->started_s))
        result = lapse_fail(error, LAPSE_NOT_FOUND, "the response does not contain the metrics of a Lapse node");
    for (size_t i = 0; i < ARRAY_LEN(kinds) && lapse_is_ok(result); i++)
        if (kinds[i].metric != NULL)
            read_buckets((char *)page.data, kinds[i].metric, reading->buckets[i]);
    buf_free(&page);
    return result;
}

static void read_local_histogram(struct reading *reading)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        for (size_t k = 0; k < REPORT_BUCKETS && kinds[i].metric == NULL; k++)
            reading->buckets[i][k] = atomic_load(&guard_confirmation_times.buckets[k]);
}

struct parts *parts_begin(struct system *system)
{
    struct lapse_error ignored; /* Unreadable nodes are reported at the end. */
    if (system->kind != &kind_lapse)
        return NULL;
    struct parts *parts = mem_calloc(1, sizeof *parts);
    parts->cluster = cluster_of(system);
    for (uint32_t i = 0; i < system->n_nodes && cluster_has_metrics(parts->cluster); i++)
        if (!lapse_is_ok(read_node(parts->cluster, i + 1, &parts->nodes[i], &ignored)))
            parts->nodes[i].started_s = 0;
    read_local_histogram(&parts->here);
    return parts;
}

/* Adds to `sum` what was counted between two readings. */
static void add_difference(struct reading *sum, const struct reading *before, const struct reading *after)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        for (size_t k = 0; k < REPORT_BUCKETS; k++)
            sum->buckets[i][k] += after->buckets[i][k] - before->buckets[i][k];
}

static void add_node(struct parts *parts, uint32_t node, struct reading *sum, struct bench_report *report)
{
    static const struct reading none;
    const struct reading *before = &parts->nodes[node - 1];
    const char *name = parts->cluster->http[node - 1].text;
    struct reading after;
    struct lapse_error error;
    if (!lapse_is_ok(read_node(parts->cluster, node, &after, &error))) {
        report_note(report, "the time breakdown omits %s: %s", name, error.message);
    } else if (before->started_s == 0) {
        report_note(report, "the time breakdown omits %s, because its metrics could not be read at the start", name);
    } else if (after.started_s - before->started_s > RESTARTED_S) {
        report_note(report, "%s was restarted, so the time breakdown omits its earlier measurements", name);
        add_difference(sum, &none, &after);
    } else {
        add_difference(sum, before, &after);
    }
}

static bool has_new_round_trip(struct parts *parts, uint32_t node)
{
    const struct reading *before = &parts->nodes[node - 1];
    struct reading after;
    struct lapse_error ignored; /* add_node reports an unreadable node. */
    return before->started_s != 0 && lapse_is_ok(read_node(parts->cluster, node, &after, &ignored)) &&
           memcmp(after.buckets[NETWORK], before->buckets[NETWORK], sizeof after.buckets[NETWORK]) != 0;
}

/* Waits until a node has measured a round trip since parts_begin. The nodes measure round trips with heartbeats, and a
 * leader sends none while it sends entries, so a run of continuous writes may contain no measurement. */
static void await_round_trip(struct parts *parts, struct bench_report *report)
{
    const int64_t until_ns = bench_now_ns() + ROUND_TRIP_TIMEOUT_MS * BENCH_NS_PER_MS;
    for (; bench_now_ns() < until_ns && !bench_interrupted(); bench_pause_ms(POLL_MS))
        for (uint32_t node = 1; node <= parts->cluster->system.n_nodes; node++)
            if (has_new_round_trip(parts, node))
                return;
    report_note(report, "the time breakdown may omit the network, because no node has reported a round trip");
}

void parts_end(struct parts *parts, struct bench_report *report)
{
    struct reading sum = {0}, here = {0};
    if (parts == NULL)
        return;
    if (cluster_has_metrics(parts->cluster) && parts->cluster->system.n_nodes > 1)
        await_round_trip(parts, report);
    for (uint32_t i = 0; i < parts->cluster->system.n_nodes && cluster_has_metrics(parts->cluster); i++)
        add_node(parts, i + 1, &sum, report);
    read_local_histogram(&here);
    add_difference(&sum, &parts->here, &here);
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        report_part(report, kinds[i].name, kinds[i].what, sum.buckets[i]);
    free(parts);
}
